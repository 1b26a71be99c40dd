/** A drawing of lines on 24 by 24 units. It says nothing: what holds it has the label. */
export const Icon = (props: { path: string }) => (
  <svg aria-hidden="true" width="18" height="18" viewBox="0 0 24 24" fill="none" stroke="currentColor">
    <path d={props.path} stroke-width="1.8" stroke-linecap="round" stroke-linejoin="round" />
  </svg>
);
