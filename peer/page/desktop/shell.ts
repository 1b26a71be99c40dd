// The desktop app around this page, if there is one. peer/desktop/src/ipc.rs defines these messages.

import { createSignal } from "solid-js";
import type { Event } from "../api";

export type NotifyLevel = "nothing" | "mentions" | "everything";
export type DesktopSettings = { notify: NotifyLevel; previews: boolean; autostart: boolean };
/** It has a `cluster`, or else a `site` and a `code`. */
export type Link = { host: string; cluster: string | null; site: string | null; code: string | null };

type Requests = {
  settings: [Partial<DesktopSettings>, DesktopSettings];
  pick: [{ folder: boolean }, string[]];
  show_in_folder: [{ offer: string }, null];
  open: [{ offer: string }, null];
  find_cluster: [{ invite: string }, string];
  quit: [object, null];
};

type ShellEvent =
  | ({ kind: "link" } & Link)
  | { kind: "dragging"; over: boolean }
  | { kind: "dropped"; paths: string[] }
  | { kind: "pool_event"; pool: string; event: Event }
  | { kind: "settings_changed" };
type ShellEventOf<Kind> = Extract<ShellEvent, { kind: Kind }>;

declare global {
  interface Window {
    rockpoolDesktop?: {
      request(request: { kind: string }): Promise<unknown>;
      /** Until this is called, the app holds its events back. */
      listen(onEvent: (event: ShellEvent) => void): Promise<unknown>;
    };
  }
}

const shell = window.rockpoolDesktop;
const listeners = new Set<(event: ShellEvent) => void>();

export const isDesktop = !!shell;
/** The link that the app was last given, until it is handled. */
export const [pendingLink, setPendingLink] = createSignal<Link>();
/** Whether local files are being dragged over the window. */
export const [isDraggingPaths, setDraggingPaths] = createSignal(false);

/** Only for use where `isDesktop` holds. Rejects with a message for the user. */
export const askShell = <Kind extends keyof Requests>(
  kind: Kind,
  fields: Requests[Kind][0],
): Promise<Requests[Kind][1]> => shell!.request({ ...fields, kind }) as Promise<Requests[Kind][1]>;

/** Returns a function that stops listening. */
export function onShellEvent<Kind extends ShellEvent["kind"]>(
  kind: Kind,
  listen: (event: ShellEventOf<Kind>) => void,
): () => void {
  const listener = (event: ShellEvent) => event.kind === kind && listen(event as ShellEventOf<Kind>);
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

onShellEvent("link", setPendingLink);
onShellEvent("dragging", ({ over }) => setDraggingPaths(over));
// Called at once: the app takes a page that does not listen soon after loading for an earlier release's.
void shell?.listen((event) => listeners.forEach((listener) => listener(event)));
