import { type JSX, Show } from "solid-js";
import type { OfferView } from "../api";
import { t } from "../i18n";

type State = NonNullable<OfferView["mailbox_files"]>;

function describe(state: State): string {
  if (state === "uploading") return t("Sending to the server. Keep the app open.");
  if (state === "held") return t("The server holds it for those who are offline.");
  if (state === "unreadable") return t("It did not reach the server, and this device no longer has it.");
  const reasons = {
    too_large: t("It is too large for the server."),
    full: t("Your space on the server is full."),
    cluster_full: t("The server is full."),
    no_store: t("The server cannot store files at present."),
  };
  return `${reasons[state]} ${t("Others get it while this device is online.")}`;
}

/** Tells a sender whether absent members can get an offer's files. */
export const MailboxState = (props: { of?: State }): JSX.Element => (
  <Show when={props.of}>
    {(state) => (
      <p class={["uploading", "held"].includes(state()) ? "small muted" : "note warn small"}>{describe(state())}</p>
    )}
  </Show>
);
