// Files in the desktop app: picked and dropped by path, and downloads opened where they are.

import { type JSX, Show, onCleanup } from "solid-js";
import { useApp } from "../context";
import type { Picked } from "../device";
import { t } from "../i18n";
import { askShell, isDesktop, onShellEvent } from "./shell";

export const IN_PLACE = t("They are not copied, so leave them where they are while they are shared.");

type PathPicker = (folder: boolean, to?: string) => Promise<void>;

const byPath = (place: string): Picked => ({ path: [place.split("/").at(-1)!], place });

/** Passes dropped files to `share`, and returns the app's file dialog. Returns nothing in a browser. */
export function createPathPicker(share: (picked: Picked[], to?: string) => void): PathPicker | undefined {
  if (!isDesktop) return;
  const { attempt } = useApp();
  let gone = false;
  onCleanup(onShellEvent("dropped", ({ paths }) => share(paths.map(byPath))));
  onCleanup(() => (gone = true));
  return async (folder: boolean, to?: string) => {
    const paths = await attempt(askShell("pick", { folder }));
    // Files that were picked for one pool must not be offered to the next.
    if (paths && !gone) share(paths.map(byPath), to);
  };
}

/** The buttons of a finished download. */
export function OpenDownload(props: { offer: string; name: string }): JSX.Element {
  const { attempt } = useApp();
  const ask = (kind: "open" | "show_in_folder") => void attempt(askShell(kind, { offer: props.offer }));
  return (
    <Show when={isDesktop}>
      <button class="primary" aria-label={t("Open {name}", { name: props.name })} onClick={() => ask("open")}>
        {t("Open")}
      </button>
      <button aria-label={t("Show in folder: {name}", { name: props.name })} onClick={() => ask("show_in_folder")}>
        {t("Show in folder")}
      </button>
    </Show>
  );
}
