// The mark on an own message, the list of who has it, and the line that says who is typing.

import { For, type JSX, Match, Show, Switch, createMemo, createResource } from "solid-js";
import type { DeliveryState, DeliveryView } from "../api";
import { useApp, usePool } from "../context";
import { someOf, t, tn, tx } from "../i18n";
import { unreachable } from "../people/reachability";
import { onlyHere } from "../shell/leaving";
import { Dialog } from "../ui/Dialog";
import { Icon, directional } from "../ui/Icon";
import { Loaded } from "../ui/Loaded";
import "./delivery.css";
import { type Subject, useTalk } from "./state";

/** Each state has its own shape, so that colour is not the only cue. */
export const MARKS: Record<DeliveryState, string> = {
  local: "M4 12a8 8 0 1016 0 8 8 0 10-16 0M12 8v4l3 2",
  sent: directional("M5 12h13M13 7l5 5-5 5"),
  delivered: "M5 13l4 4L19 7",
  read: "M2 13l4 4L16 7M12 16l1 1L23 7",
};

const IN_MAILBOX = "M4 13l3-8h10l3 8v6H4zM4 13h5l1 2h4l1-2h5";

const ON_DEVICE: Record<DeliveryState, string> = {
  local: t("Not yet"),
  sent: t("Passed on"),
  delivered: t("Delivered"),
  read: t("Read"),
};

function describe({ state, in_mailbox, delivered, delivered_to, read, read_by }: DeliveryView) {
  if (state === "local") return t("Only on this device");
  if (state === "delivered") return t("Delivered to {names}", { names: someOf(delivered_to, delivered) });
  if (state === "read") return t("Read by {names}", { names: someOf(read_by, read) });
  if (in_mailbox) return t("In the pool's mailbox");
  return t("Passed on, not yet confirmed by a recipient");
}

/** A click opens the details. For the keyboard they are in the message's menu. */
export const Mark = (props: {
  delivery: DeliveryView;
  onClick: (event: { currentTarget: HTMLElement }) => void;
}): JSX.Element => (
  <span
    class="talk-delivery"
    role="img"
    data-state={props.delivery.state}
    aria-label={describe(props.delivery)}
    title={describe(props.delivery)}
    onClick={(event) => props.onClick(event)}
  >
    <Icon path={props.delivery.in_mailbox ? IN_MAILBOX : MARKS[props.delivery.state]} />
  </span>
);

export function DeliveryDialog(props: { message: Subject; onClose: () => void }): JSX.Element {
  const { device } = useApp();
  const [receipts, { refetch }] = createResource(
    () => props.message.view(),
    ({ id }) => device.ask("receipts", { message: id }),
  );
  return (
    <Dialog title={t("Who has this message")} onClose={props.onClose}>
      <Loaded from={receipts} retry={refetch}>
        {(all) => (
          <>
            <ul class="plain stack">
              <For each={all()} fallback={<li class="muted">{t("There is no other device to deliver it to.")}</li>}>
                {(it) => (
                  <li class="row">
                    <span class="grow">
                      <bdi>{it.author}</bdi> <bdi class="muted">{it.device}</bdi>
                    </span>
                    <span class="talk-delivery" data-state={it.state}>
                      <Icon path={MARKS[it.state]} /> {ON_DEVICE[it.state]}
                    </span>
                  </li>
                )}
              </For>
            </ul>
            <Show when={props.message.view().delivery?.in_mailbox}>
              <p class="muted small">
                {t("The pool's mailbox holds it, encrypted, for the devices that are offline.")}
              </p>
            </Show>
            <Show when={all().some((it) => it.state === "sent")}>
              <p class="muted small">
                {t(
                  "“Passed on” means that a device has the message but has not confirmed it as a recipient: it is your own, only carries a whisper, or runs an earlier release.",
                )}
              </p>
            </Show>
          </>
        )}
      </Loaded>
    </Dialog>
  );
}

/** A line of constant height above the composer, so that the conversation does not jump. */
export function ActivityLine(): JSX.Element {
  const [{ activity }, pool] = [useTalk(), usePool()];
  const names = createMemo(() => [...new Set(activity.typists().map((it) => it.author))].sort());
  return (
    <p class="talk-activity muted">
      <Switch>
        <Match when={names().length === 1}>{tx("{name} is typing…", { name: <bdi>{names()[0]}</bdi> })}</Match>
        <Match when={names().length === 2}>
          {tx("{name} and {name2} are typing…", { name: <bdi>{names()[0]}</bdi>, name2: <bdi>{names()[1]}</bdi> })}
        </Match>
        <Match when={names().length > 2}>
          {tn(names().length, "{count} person is typing…", "{count} people are typing…")}
        </Match>
        <Match when={activity.undelivered() && unreachable(pool.status()).length}>
          <span class="talk-undelivered">
            {t("Messages that wait for a connection: {count}", { count: activity.undelivered() })}
          </span>
        </Match>
        <Match when={activity.undelivered()}>
          <span class="talk-undelivered">{onlyHere(activity.undelivered())}</span>
        </Match>
      </Switch>
    </p>
  );
}
