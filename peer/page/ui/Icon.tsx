/** A drawing of lines on 24 by 24 units. It says nothing: what holds it has the label. */
export const Icon = (props: { path: string }) => (
  <svg
    aria-hidden="true"
    width="18"
    height="18"
    viewBox="0 0 24 24"
    fill="none"
    stroke="currentColor"
    classList={{ "ui-directional": DIRECTIONAL.has(props.path) }}
  >
    <path d={props.path} stroke-width="1.8" stroke-linecap="round" stroke-linejoin="round" />
  </svg>
);

const DIRECTIONAL = new Set<string>();

/** Marks a path that points along the text, so that it is mirrored in a right-to-left language. */
export function directional(path: string): string {
  DIRECTIONAL.add(path);
  return path;
}
