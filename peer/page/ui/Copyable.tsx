import { type ParentProps, createSignal } from "solid-js";

/** Text to take elsewhere; children are further buttons. Where the clipboard is refused, the text is left selected. */
export function Copyable(props: ParentProps<{ label: string; text: string; large?: boolean }>) {
  const [deed, setDeed] = createSignal("Copy");
  let shown!: HTMLOutputElement;
  async function copy() {
    try {
      await navigator.clipboard.writeText(props.text);
      setDeed("Copied");
    } catch {
      getSelection()?.selectAllChildren(shown);
      setDeed("Selected: now copy it");
    }
  }
  return (
    <div class="ui-copyable stack">
      <output ref={shown} aria-label={props.label} classList={{ "ui-large": props.large }} translate="no">
        {props.text}
      </output>
      <div class="row">
        <button type="button" aria-live="polite" onClick={copy} onBlur={() => setDeed("Copy")}>
          {deed()}
        </button>
        {props.children}
      </div>
    </div>
  );
}
