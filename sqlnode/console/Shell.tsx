// What stands around every section: where one is, as whom, and what is wrong.

import { For, Show, createEffect, createMemo, createSignal, onCleanup } from "solid-js";
import { Dynamic } from "solid-js/web";
import icon from "../../proto/pages/icon.svg";
import { Accounts } from "./Administration";
import { type Overview, logOut, poll } from "./api";
import { Backups } from "./Backups";
import { Home } from "./Home";
import { Members } from "./Members";
import { Loaded } from "./parts";
import { Pools } from "./Pools";
import { Sessions } from "./Sessions";
import { Statements } from "./Statements";
import { Tables } from "./Tables";
import { troubles } from "./troubles";

const SECTIONS = [
  { name: "Home", hash: "#/home", part: Home },
  { name: "Cluster", hash: "#/cluster", part: Members },
  { name: "Statements", hash: "#/statements", part: Statements, forAll: true },
  { name: "Sessions", hash: "#/sessions", part: Sessions, forAll: true },
  { name: "Tables", hash: "#/tables", part: Tables },
  { name: "Accounts", hash: "#/accounts", part: Accounts },
  { name: "Pools", hash: "#/pools", part: Pools },
  { name: "Backups", hash: "#/backups", part: Backups },
];

export function Shell() {
  const overview = poll<Overview>(() => "overview");
  const [hash, setHash] = createSignal(location.hash);
  const follow = () => setHash(location.hash);
  addEventListener("hashchange", follow);
  onCleanup(() => removeEventListener("hashchange", follow));
  const sections = () => SECTIONS.filter((section) => section.forAll || overview.answer?.cluster);
  const section = createMemo(() => sections().find((section) => section.hash === hash()) ?? sections()[0]);
  const wrong = createMemo(() => {
    if (!overview.answer) return [];
    return overview.error
      ? [`${overview.error} What you see is old; every other member has a console, too.`]
      : troubles(overview.answer);
  });
  createEffect(() => overview.answer && (document.title = `${section().name} · n${overview.answer.node} · Rockpool`));
  return (
    <>
      <header class="top row">
        <h1 class="row">
          <img src={icon} alt="" width="26" height="26" />
          Rockpool<Show when={overview.answer}>{(it) => <span class="badge">n{it().node}</span>}</Show>
        </h1>
        <nav aria-label="Console">
          <For each={overview.answer && sections()}>
            {(it) => (
              <a href={it.hash} aria-current={it === section() && "page"}>
                {it.name}
              </a>
            )}
          </For>
        </nav>
        <div class="row small">
          <bdi class="muted">{overview.answer?.role}</bdi>
          <button onClick={logOut}>Log out</button>
        </div>
      </header>
      <main class="sections stack">
        <div class="troubles stack" role="status">
          <For each={wrong()}>
            {(text) => <p class={overview.error || overview.answer?.not_ready ? "note bad" : "note warn"}>{text}</p>}
          </For>
        </div>
        <Loaded from={overview}>
          {(it) => (
            <>
              <Show when={!it().cluster}>
                <p class="note">You see your role’s own statements and sessions. The rest is for superusers.</p>
              </Show>
              <Dynamic component={section().part} overview={it()} cluster={it().cluster!} />
            </>
          )}
        </Loaded>
      </main>
    </>
  );
}
