// Who belongs to the pool, and who is here.

import { t } from "../i18n";
import { matchesFilter } from "../text/fold";
import "./people.css";
import { For, Show, createMemo, createResource, createSignal } from "solid-js";
import type { MemberView } from "../api";
import { useApp, usePool } from "../context";
import { OpenInvites } from "../pools/Invites";
import { MEMBERS_UNSEARCHED_MAX } from "../shell/limits";
import { Loaded } from "../ui/Loaded";
import { Panel, Sheet } from "../ui/Sheet";
import { IgnoredPeople } from "./Ignoring";
import { Person } from "./Person";
import { devicesHere, presenceOf } from "./presence";
import { Reports } from "./Reports";
import { RANK, useRank } from "./roles";

export function People() {
  const [{ device }, pool, rank] = [useApp(), usePool(), useRank()];
  const [asked, { refetch: askAgain }] = createResource(() => pool.refreshMembers().then(() => true));
  const [reports, { refetch: askReports }] = createResource(() => device.ask("reports", { pool: pool.id }));
  const [wanted, setWanted] = createSignal("");
  const here = createMemo(() => devicesHere(pool.status()));
  const isHere = (member: MemberView) => member.devices.some((it) => here().has(it.device_id));

  // Rows go by id and don't move with presence, so what is unfolded or focused stays so.
  const byId = createMemo(() => new Map(pool.members().map((it) => [it.account_id, it])));
  const listed = () =>
    pool
      .members()
      .filter((it) => matchesFilter(`${it.display_name} @${it.login_name}`, wanted()))
      .sort((a, b) => +b.me - +a.me || a.display_name.localeCompare(b.display_name))
      .map((it) => it.account_id);
  const count = () => {
    const belonging = pool.members().filter((it) => RANK[it.role] > 0);
    return belonging.length
      ? t("{part} of {total} online.", { part: belonging.filter(isHere).length, total: belonging.length })
      : "";
  };

  return (
    <Sheet>
      <Panel
        title={t("Members")}
        about={count()}
        action={
          <Show when={wanted() || byId().size > MEMBERS_UNSEARCHED_MAX}>
            <input
              type="search"
              aria-label={t("Find a member")}
              placeholder={t("Find a member")}
              onInput={(event) => setWanted(event.target.value)}
            />
          </Show>
        }
      >
        <Show when={byId().size} fallback={<Loaded from={asked} retry={askAgain} children={() => null} />}>
          <ul class="ui-list">
            <For each={listed()} fallback={<li class="muted">{t("Nobody is called that.")}</li>}>
              {(id) => {
                const member = createMemo<MemberView>((last) => byId().get(id) ?? last!);
                return (
                  <Person
                    member={member()}
                    presence={presenceOf(pool.status(), member().devices)}
                    onReport={askReports}
                  />
                );
              }}
            </For>
          </ul>
        </Show>
      </Panel>
      <Show when={rank() >= RANK.member}>
        <OpenInvites />
      </Show>
      <IgnoredPeople />
      <Reports reports={reports} refetch={askReports} />
    </Sheet>
  );
}
