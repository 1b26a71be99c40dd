import { type ParentProps, createSignal } from "solid-js";
import { t } from "../i18n";

/** Text to take elsewhere; children are further buttons. Where the clipboard is refused, the text is left selected. */
export function Copyable(props: ParentProps<{ label: string; text: string; large?: boolean }>) {
  const [deed, setDeed] = createSignal(t("Copy"));
  let shown!: HTMLOutputElement;
  async function copy() {
    try {
      await navigator.clipboard.writeText(props.text);
      setDeed(t("Copied"));
    } catch {
      getSelection()?.selectAllChildren(shown);
      setDeed(t("Selected: now copy it"));
    }
  }
  return (
    <div class="ui-copyable stack">
      <output ref={shown} aria-label={props.label} classList={{ "ui-large": props.large }} translate="no" dir="ltr">
        {props.text}
      </output>
      <div class="row">
        <button type="button" aria-live="polite" onClick={copy} onBlur={() => setDeed(t("Copy"))}>
          {deed()}
        </button>
        {props.children}
      </div>
    </div>
  );
}
