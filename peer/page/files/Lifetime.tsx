import { type JSX, Show, createSignal, onMount } from "solid-js";
import { useApp, usePool } from "../context";
import { t } from "../i18n";

/** Says that a tab serves its own offer only until it closes, if the browser holds no copy of its files. */
export function Lifetime(props: { offer: string }): JSX.Element {
  const [{ device }, pool] = [useApp(), usePool()];
  const [hasCopy, setHasCopy] = createSignal<boolean>();
  onMount(() => device.hasCopy?.(pool.id, props.offer).then(setHasCopy));
  return <Show when={hasCopy() === false}> · {t("until this tab closes")}</Show>;
}
