// Making invites, and ending those that are open.

import { For, Show, createResource, createSignal } from "solid-js";
import type { Calls, Settings } from "../api";
import { useApp, usePool } from "../context";
import { moment, t, tn, tx } from "../i18n";
import { RANK, useRank } from "../people/roles";
import { namesLoopback } from "../text/loopback";
import { Copyable } from "../ui/Copyable";
import { Choice, type Entered, Form, Tick } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Qr } from "../ui/Qr";
import { Opens, Panel } from "../ui/Sheet";
import { DAY, HOUR, spans } from "./spans";

type Made = Calls["invite"][1];
const USES = { 1: t("One person"), 5: t("Up to 5 people"), 25: t("Up to 25 people"), 100: t("Up to 100 people") };

/** Counts the invites made on this page, so that the list knows when to ask again. */
const [madeHere, setMadeHere] = createSignal(0);

export function InviteButton() {
  const rank = useRank();
  return (
    <Show when={rank() >= RANK.member}>
      <Opens button={t("Invite")} title={t("Invite people")}>
        {() => <NewInvite />}
      </Opens>
    </Show>
  );
}

function NewInvite() {
  const [{ device }, { id: pool }, rank] = [useApp(), usePool(), useRank()];
  const [settings, { refetch, mutate }] = createResource(() => device.ask("settings", { pool }));
  const [made, setMade] = createSignal<Made>();
  async function make({ uses, seconds, guests }: Entered) {
    if (guests) mutate(await device.ask("settings", { pool, change: { guests: true } }));
    setMade(await device.ask("invite", { pool, uses: Number(uses), ttl_seconds: Number(seconds) }));
    setMadeHere((count) => count + 1);
  }
  return (
    <Loaded from={settings} retry={refetch}>
      {(settings) => (
        <Show when={!made()} fallback={<ShownInvite made={made()!} settings={settings()} />}>
          <Form deed={t("Create invite")} onSubmit={make}>
            <Choice label={t("For")} name="uses" among={USES} />
            <Choice label={t("Valid")} name="seconds" value={DAY} among={spans(HOUR, DAY, 7 * DAY, 30 * DAY)} />
            <Show when={!settings().guests && rank() === RANK.owner}>
              <Tick name="guests">
                {t("Let guests in: a name is enough, for a day.")}{" "}
                <span class="muted">{t("This holds for all invites, until you change it under Settings.")}</span>
              </Tick>
            </Show>
          </Form>
        </Show>
      )}
    </Loaded>
  );
}

function ShownInvite(props: { made: Made; settings: Settings }) {
  const { attempt } = useApp();
  const link = () => props.made.web_link ?? props.made.link;
  return (
    <>
      <p role="alert">
        {props.settings.guests
          ? t("Whoever has this link can join until {time}.", { time: moment(props.made.expires_ms) })
          : t("Whoever has this link can join with an account until {time}.", {
              time: moment(props.made.expires_ms),
            })}{" "}
        {props.settings.history === "all" && `${t("They can read what was said before.")} `}
        {t("The link is shown only now.")}
      </p>
      <Show when={namesLoopback(link())}>
        <p class="note warn">
          {tx("This link and its QR code work on this machine only. For other devices, the operator runs {code}.", {
            code: <code>rockpool-node setup</code>,
          })}
        </p>
      </Show>
      <Qr text={link()} label={t("The link as a QR code")} />
      <Copyable label={t("Invite link")} text={link()}>
        <Show when={"share" in navigator}>
          <button onClick={() => attempt(navigator.share({ text: link() }))}>{t("Share")}</button>
        </Show>
      </Copyable>
      <p class="muted small">
        {props.made.web_link
          ? tx("They open it in a browser, or paste it into their Rockpool page or into {code}.", {
              code: <code>rockpool join</code>,
            })
          : tx("They paste it into their Rockpool page or into {code}.", { code: <code>rockpool join</code> })}
      </p>
    </>
  );
}

export function OpenInvites() {
  const [{ device, attempt }, pool] = [useApp(), usePool()];
  const [invites, { refetch }] = createResource(madeHere, () => device.ask("invites", { pool: pool.id }));
  pool.on("member_in", () => refetch());
  const end = (invite: string) => attempt(device.ask("end_invite", { pool: pool.id, invite })).then(refetch);
  return (
    <Panel title={t("Open invites")}>
      <Loaded from={invites} retry={refetch}>
        {(all) => (
          <ul class="ui-list">
            <For each={all()} fallback={<li class="muted">{t("None. Nobody can join without one.")}</li>}>
              {(invite) => (
                <li class="row">
                  <div class="grow">
                    {tx("By {name}", { name: <bdi>{invite.by}</bdi> })}
                    <p class="muted small">
                      {tn(invite.uses_left, "{count} use left, until {time}", "{count} uses left, until {time}", {
                        time: moment(invite.expires_ms),
                      })}
                    </p>
                  </div>
                  <button class="danger" onClick={() => end(invite.invite_id)}>
                    {t("End")}
                  </button>
                </li>
              )}
            </For>
          </ul>
        )}
      </Loaded>
    </Panel>
  );
}
