// Dialogs whose code is loaded when they are first opened.

import { type Component, Show, createComponent, createSignal } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";

/** If the code cannot be loaded, the dialog says so and closes. Solid's `lazy` would fail the whole page. */
export function lazyDialog<Props extends { onClose(): void }>(load: () => Promise<Component<Props>>): Component<Props> {
  const [loaded, setLoaded] = createSignal<{ Dialog: Component<Props> }>();
  return (props) => {
    const { notify } = useApp();
    function failed() {
      notify(t("This part of the app could not be loaded. Check the connection, and reload the page."));
      props.onClose();
    }
    if (!loaded()) load().then((Dialog) => setLoaded((known) => known ?? { Dialog }), failed);
    return (
      <Show when={loaded()} keyed>
        {({ Dialog }) => createComponent(Dialog, props)}
      </Show>
    );
  };
}
