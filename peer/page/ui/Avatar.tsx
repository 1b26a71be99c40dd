/** Initials on a colour that follows from the name. It says nothing: the name stands beside it. */
export function Avatar(props: { name: string }) {
  const initials = () =>
    props.name
      .match(/(?<=^|\s)[\p{L}\p{N}]/gu)
      ?.slice(0, 2)
      .join("")
      .toUpperCase() ?? "?";
  const hue = () => [...props.name].reduce((sum, letter) => (sum * 31 + letter.codePointAt(0)!) % 360, 0);
  return <span class="ui-avatar" aria-hidden="true" data-initials={initials()} style={{ "--hue": hue() }} />;
}
