// Lists accounts or pools, and lets a superuser suspend, limit and delete one.

import { For, type JSX, Match, Show, Switch, createSignal } from "solid-js";
import { moment } from "../../proto/pages/format";
import { ask, poll } from "./api";
import { shown, whole } from "./figures";
import { Choice, type Column, Confirm, Loaded, Panel, Table } from "./parts";

type Kind = "accounts" | "pools";
type Summary = {
  id: string;
  name: string;
  state: "active" | "suspended" | "expired" | "deleted";
  suspension: { reason: string; since_us: number } | null;
  display_name?: string;
  last_seen_us?: number | null;
  device_count?: number;
  pool_count?: number;
  member_count?: number;
  present_count?: number;
};
type Page = Partial<Record<Kind, Summary[]>> & { next: string | null };
type Membership = { id: string; name: string; role: string };
type Device = { id: string; name: string; kind: string; revoked: boolean; logged_in: boolean };
type Quota = { used: number; limit: number; default: boolean };
type Details = Summary & { devices?: Device[]; pools?: Membership[]; members?: Membership[] } & {
  quotas: Record<string, Quota>;
};
type Action = "suspend" | "resume" | "end_sessions" | "set_quotas" | "delete";

/** A search reads a whole table, so the lists refresh less often than the other sections. */
const POLL_EVERY_MS = 15_000;
const FILTERS = { All: false, Suspended: true };

const NAME: Column<{ name: string }> = { name: "Name", cell: (it) => <bdi>{it.name}</bdi> };
const STATE: Column<Summary> = {
  name: "State",
  cell: (it) => (
    <span class="badge" classList={{ bad: it.state !== "active" }}>
      {it.state}
    </span>
  ),
};
const ID: Column<{ id: string }> = { name: "Id", cell: (it) => <code>{it.id}</code> };
const COLUMNS: Record<Kind, Column<Summary>[]> = {
  accounts: [
    NAME,
    { name: "Display name", cell: (it) => <bdi>{it.display_name}</bdi> },
    STATE,
    { name: "Devices", class: "number", cell: (it) => shown(it.device_count) },
    { name: "Pools", class: "number", cell: (it) => shown(it.pool_count) },
    { name: "Last seen", cell: (it) => shown(it.last_seen_us, (us) => moment(us / 1000)) },
  ],
  pools: [
    NAME,
    ID,
    STATE,
    { name: "Members", class: "number", cell: (it) => shown(it.member_count) },
    { name: "Present", class: "number", cell: (it) => shown(it.present_count) },
  ],
};
const MEMBERSHIP_COLUMNS: Column<Membership>[] = [NAME, ID, { name: "Role", cell: (it) => it.role }];
const DEVICE_COLUMNS: Column<Device>[] = [
  NAME,
  { name: "Kind", cell: (it) => it.kind },
  { name: "State", cell: (it) => (it.revoked ? "revoked" : it.logged_in ? "logged in" : "logged out") },
];

export const Accounts = (): JSX.Element => <Administration kind="accounts" />;

export function Administration(props: { kind: Kind }): JSX.Element {
  const [search, setSearch] = createSignal("");
  const [filter, setFilter] = createSignal<keyof typeof FILTERS>("All");
  /** The cursors of the pages up to the current one. */
  const [cursors, setCursors] = createSignal<string[]>([]);
  const [selected, setSelected] = createSignal<string>();
  const query = () =>
    new URLSearchParams({ search: search(), suspended: `${FILTERS[filter()]}`, after: cursors().at(-1) ?? "" });
  const page = poll<Page>(() => `administration/${props.kind}?${query()}`, POLL_EVERY_MS);
  const title = () => (props.kind === "accounts" ? "Accounts" : "Pools");
  const manage: Column<Summary> = {
    name: "Action",
    cell: (it) => (
      <button class="quiet small" aria-label={`Manage ${it.name}`} onClick={() => setSelected(it.id)}>
        Manage
      </button>
    ),
  };
  function choose(name: keyof typeof FILTERS) {
    setCursors([]);
    setFilter(name);
  }
  function searchFor(text: string) {
    setCursors([]);
    setSearch(text);
  }
  return (
    <>
      <Show when={selected()} keyed>
        {(id) => <Subject kind={props.kind} id={id} close={() => setSelected()} />}
      </Show>
      <Panel title={title()} tools={<Choice name="Filter" among={FILTERS} chosen={filter()} choose={choose} />}>
        <input
          type="search"
          aria-label={`Search ${props.kind}`}
          placeholder="Search by name or id, then press Enter"
          onChange={(event) => searchFor(event.target.value)}
        />
        <Loaded from={page}>
          {(it) => (
            <>
              <Table
                name={title()}
                rows={it()[props.kind] ?? []}
                columns={[...COLUMNS[props.kind], manage]}
                empty={it().next ? "None so far. The next page continues the search." : `No ${props.kind} found.`}
              />
              <div class="row small">
                <button disabled={!cursors().length} onClick={() => setCursors(cursors().slice(0, -1))}>
                  Previous
                </button>
                <button disabled={!it().next} onClick={() => setCursors([...cursors(), it().next ?? ""])}>
                  Next
                </button>
              </div>
            </>
          )}
        </Loaded>
      </Panel>
    </>
  );
}

function Subject(props: { kind: Kind; id: string; close: () => void }) {
  const details = poll<Details>(() => `administration/${props.kind}/${props.id}`, POLL_EVERY_MS);
  const [action, setAction] = createSignal<Action>();
  const button = (name: Action, label: string) => (
    <button classList={{ danger: name === "delete" }} onClick={() => setAction(name)}>
      {label}
    </button>
  );
  return (
    <Loaded from={details}>
      {(it) => (
        <Panel
          title={it().name || "Deleted"}
          hint={`${it().id} · ${it().state}`}
          tools={
            <button class="quiet small" ref={(it) => queueMicrotask(() => it.focus())} onClick={() => props.close()}>
              Close
            </button>
          }
        >
          <Show when={it().suspension}>
            {(suspension) => (
              <p class="note warn">
                Suspended since {moment(suspension().since_us / 1000)}. <bdi>{suspension().reason}</bdi>
              </p>
            )}
          </Show>
          <Show when={it().state !== "deleted"}>
            <div class="row small">
              {it().suspension ? button("resume", "Resume") : button("suspend", "Suspend")}
              <Show when={props.kind === "accounts"}>{button("end_sessions", "End sessions")}</Show>
              {button("set_quotas", "Set quotas")}
              {button("delete", "Delete")}
            </div>
          </Show>
          <Table
            name="Quotas"
            rows={Object.entries(it().quotas)}
            columns={[
              { name: "Quota", cell: ([name]) => name },
              { name: "Used", class: "number", cell: ([, quota]) => whole(quota.used) },
              { name: "Limit", class: "number", cell: ([, quota]) => whole(quota.limit) },
            ]}
            empty=""
          />
          <Show when={it().devices}>
            {(devices) => <Table name="Devices" rows={devices()} columns={DEVICE_COLUMNS} empty="No devices." />}
          </Show>
          <Table
            name="Memberships"
            rows={it().pools ?? it().members ?? []}
            columns={MEMBERSHIP_COLUMNS}
            empty="No memberships."
          />
          <Show when={action()} keyed>
            {(action) => <ConfirmAction kind={props.kind} of={it()} action={action} close={() => setAction()} />}
          </Show>
        </Panel>
      )}
    </Loaded>
  );
}

function ConfirmAction(props: { kind: Kind; of: Details; action: Action; close: () => void }) {
  let reason = "";
  const quotas: Record<string, number | null> = {};
  const send = () =>
    ask("POST", `administration/${props.kind}/${props.of.id}`, { action: props.action, reason, quotas });
  const dialog = (verb: string, body: JSX.Element, word?: string) => (
    <Confirm title={`${verb}: ${props.of.name}`} verb={verb} word={word} work={send} close={props.close}>
      {body}
    </Confirm>
  );
  return (
    <Switch>
      <Match when={props.action === "suspend"}>
        {dialog(
          "Suspend",
          <label class="field">
            Its devices are disconnected, and show this reason
            <input autocomplete="off" onInput={(event) => (reason = event.target.value)} />
          </label>,
        )}
      </Match>
      <Match when={props.action === "resume"}>{dialog("Resume", <p>Its devices can connect again.</p>)}</Match>
      <Match when={props.action === "end_sessions"}>
        {dialog("End sessions", <p>Every device has to log in again. A guest has no password, and cannot.</p>)}
      </Match>
      <Match when={props.action === "set_quotas"}>
        {dialog(
          "Set quotas",
          <For each={Object.entries(props.of.quotas)}>
            {([name, quota]) => (
              <label class="field">
                {name}
                <input
                  type="number"
                  min="0"
                  placeholder="default"
                  value={quota.default ? "" : quota.limit}
                  onInput={(event) => (quotas[name] = event.target.value ? Number(event.target.value) : null)}
                />
              </label>
            )}
          </For>,
        )}
      </Match>
      <Match when={props.action === "delete"}>
        {dialog(
          "Delete",
          <p>
            {props.kind === "accounts"
              ? "The account, its saved messages and every pool in which it is the only member are deleted permanently."
              : "The pool, its ledger and its announcements are deleted permanently. Messages stay on the devices."}
          </p>,
          props.of.id.slice(0, 8),
        )}
      </Match>
    </Switch>
  );
}
