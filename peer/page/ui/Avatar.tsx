import { Show } from "solid-js";

/** A picture, or initials on a colour that follows from `id`. It is decoration: the name stands beside it. */
export function Avatar(props: { name: string; id: string; picture?: string }) {
  const initials = () =>
    props.name
      .match(/(?<=^|\s)[\p{L}\p{N}]/gu)
      ?.slice(0, 2)
      .join("")
      .toUpperCase() ?? "?";
  const hue = () => [...props.id].reduce((sum, letter) => (sum * 31 + letter.codePointAt(0)!) % 360, 0);
  return (
    <span class="ui-avatar" aria-hidden="true" data-initials={initials()} style={{ "--hue": hue() }}>
      <Show when={props.picture}>
        <img class="ui-picture" src={props.picture} alt="" />
      </Show>
    </span>
  );
}
