// The cluster: its members, their coming and going, and its last hours.

import { Show, createSignal, onMount } from "solid-js";
import { bytes, moment } from "../../proto/pages/format";
import { type Cluster, type Member, type Overview, ask, createAction } from "./api";
import { type Format, duration, ofMember, short, shown } from "./figures";
import { type Column, Confirm, Copyable, Dialog, Panel, Problem, Table, Tile } from "./parts";
import { type Chart, Plots } from "./Plots";

const cores: Format = (used) => `${Number((used * 100).toFixed(used < 0.1 ? 1 : 0))} %`;

const CHARTS: Chart[] = [
  {
    title: "Statements a second",
    lines: { statements: "of clients", failures: "failed", retries: "retried", service: "of the node" },
    format: short,
    idle: "no statement ran",
  },
  {
    title: "Statement latency",
    lines: { median: "clients’ median", p99: "their 99th percentile", service_mean: "the node’s mean" },
    format: duration,
    idle: "no statement ran",
  },
  { title: "CPU, 100 % a core", lines: { cpu: "busiest member" }, format: cores, idle: "no member reported it" },
  { title: "Memory", lines: { memory: "largest member" }, format: bytes, idle: "no member reported it" },
  { title: "Log sync latency", lines: { sync: "mean" }, format: duration, idle: "nothing was written" },
  {
    title: "Connections and locks",
    lines: { connections: "connections", waits: "locks awaited" },
    idle: "no sample saw a SQL client",
  },
  { title: "Members", lines: { members: "answering" }, idle: "no member answered" },
  { title: "Elections", lines: { term: "term" }, idle: "this node knew of no election" },
  { title: "Greatest lag", lines: { lag: "entries" }, idle: "no sample saw a member behind" },
  { title: "Disk", lines: { disk: "data" }, format: bytes, idle: "the store was not measured" },
];
const TONES: Record<string, string> = {
  leader: "leads",
  follower: "",
  stateless: "",
  unreachable: "bad",
  disconnected: "bad",
};

const isLoopback = (address: string) => /^(localhost|127[.\d]+|\[::1\]):/.test(address);

export function Members(props: { overview: Overview; cluster: Cluster }) {
  const [joining, setJoining] = createSignal(false);
  const [leaving, setLeaving] = createSignal<Member>();
  const members = () => props.cluster.members;
  const figure = (member: Member | undefined, metric: string) => member && ofMember(props.cluster, member, metric);
  const own = () => members().find((member) => member.id === props.overview.node);
  const leader = () => members().find((member) => figure(member, "rockpool_member_is_leader"));
  const up = () => members().filter((member) => figure(member, "rockpool_member_up")).length;
  const number = (name: string, metric: string, format?: Format): Column<Member> => ({
    name,
    class: "number",
    cell: (member) => shown(figure(member, metric), format),
  });
  const usage = (name: string, used: string, limit: string, format: Format): Column<Member> => ({
    name,
    class: "number",
    cell: (member) => (
      <Show when={figure(member, used) !== undefined} fallback={member.error ? "–" : "not reported"}>
        {shown(figure(member, used), format)}
        <div class="muted small">of {shown(figure(member, limit), format)}</div>
      </Show>
    ),
  });
  const columns: Column<Member>[] = [
    {
      name: "Node",
      cell: (member) =>
        member === own() ? (
          <b>n{member.id} (this)</b>
        ) : (
          <a href={`${isLoopback(member.http) ? location.protocol : "https:"}//${member.http}/`}>n{member.id}</a>
        ),
    },
    { name: "Role", cell: (member) => <span class={`badge ${TONES[member.role] ?? "warn"}`}>{member.role}</span> },
    number("Term", "rockpool_member_term"),
    number("Lag", "rockpool_member_lag_entries"),
    number("Sync", "rockpool_member_log_sync_seconds", duration),
    usage("CPU", "rockpool_member_cpu_used_cores", "rockpool_member_cpu_limit_cores", cores),
    usage("Memory", "rockpool_member_memory_bytes", "rockpool_member_memory_limit_bytes", bytes),
    number("Data", "rockpool_member_disk_bytes", bytes),
    number("Free", "rockpool_member_disk_free_bytes", bytes),
    number("SQL", "rockpool_member_sql_connections"),
    number("Up for", "rockpool_member_start_time_seconds", (since) => duration(props.overview.now_us / 1e6 - since)),
    { name: "Address", cell: (member) => <code title={`SQL: ${member.pg}`}>{member.grpc}</code> },
    { name: "Version", cell: (member) => member.version ?? "–" },
    {
      name: "Action",
      cell: (member) => (
        <button
          class="quiet danger small"
          aria-label={`Remove n${member.id}`}
          disabled={members().length < 2}
          onClick={() => setLeaving(member)}
        >
          Remove
        </button>
      ),
    },
  ];
  return (
    <>
      <dl class="tiles">
        <Tile
          name="Members up"
          value={`${up()} of ${members().length}`}
          bad={up() < members().length}
          hint={props.overview.not_ready ? "this node is not ready" : "this node is ready"}
        />
        <Show
          when={!props.cluster.external_store}
          fallback={<Tile name="Store" value="PostgreSQL" hint="the nodes are stateless" />}
        >
          <Tile
            name="Leader"
            value={leader() ? `n${leader()!.id}` : "none"}
            bad={!leader()}
            hint={`term ${shown(figure(leader() ?? own(), "rockpool_member_term"))}`}
          />
        </Show>
        <Tile
          name="SQL connections"
          value={shown(props.cluster.figures.rockpool_sql_connections)}
          hint={`of ${shown(props.cluster.figures.rockpool_sql_connections_limit)} at this node`}
        />
        <Tile
          name="Data"
          value={shown(figure(own(), "rockpool_member_disk_bytes"), bytes)}
          hint={`${shown(figure(own(), "rockpool_member_disk_free_bytes"), bytes)} free`}
        />
      </dl>
      <Panel
        title="Members"
        hint={`Cluster ${props.cluster.id}`}
        tools={
          <button class="primary" onClick={() => setJoining(true)}>
            Add a node
          </button>
        }
      >
        <Table name="Members" rows={members()} columns={columns} empty="This node knows no members yet." />
      </Panel>
      <Plots charts={CHARTS} />
      <Show when={joining() && own()}>
        {(own) => (
          <Join
            through={own().grpc}
            members={members()}
            store={props.cluster.external_store}
            close={() => setJoining(false)}
          />
        )}
      </Show>
      <Show when={leaving()} keyed>
        {({ id, grpc }) => (
          <Confirm
            title={`Remove n${id}?`}
            verb="Remove for good"
            word={`n${id}`}
            work={() => ask("DELETE", `members/${id}`)}
            close={() => setLeaving()}
          >
            <p>
              The node at <code>{grpc}</code> leaves the cluster, and stops if it runs. This can’t be undone: its host
              can only join anew, with an empty folder.
            </p>
            <Show when={id === props.overview.node}>
              <p class="note warn">This console ends with it. Go on at another member’s.</p>
            </Show>
            <Show when={members().length === 3 && !props.cluster.external_store}>
              <p class="note warn">Two members will be left, and neither may fail until you add a third.</p>
            </Show>
          </Confirm>
        )}
      </Show>
    </>
  );
}

function Join(props: { through: string; members: Member[]; store?: string | null; close: () => void }) {
  const [made, setMade] = createSignal<{ token: string; expires_at_us: number }>();
  const [host, setHost] = createSignal("");
  const make = createAction(async () => setMade(await ask<ReturnType<typeof made>>("POST", "tokens")));
  const highest = Math.max(...props.members.map((member) => member.id));
  const newcomer = () => props.members.find((member) => member.id > highest);
  const local = isLoopback(props.through);
  const flags = () =>
    local
      ? `--data rockpool-n${highest + 1} --grpc 127.0.0.1:${7400 + highest} --pg 127.0.0.1:${7432 + highest} --http 127.0.0.1:${7480 + highest}`
      : `--data /var/lib/rockpool --grpc 0.0.0.0:7400 --pg 0.0.0.0:7432 --http ${host().includes(":") ? `[${host()}]` : host()}:7480 --advertise ${host()}`;
  const store = (): string => (props.store ? ` --store '${props.store.replaceAll("'", "%27")}'` : "");
  const Question = () => (
    <form class="stack" onSubmit={make.run}>
      <p>A token lets one node in, once, within an hour. That node gets all data and the cluster’s keys.</p>
      <Show
        when={!local}
        fallback={<p class="note">This cluster listens on loopback, so the new node has to run on the same machine.</p>}
      >
        <label class="field">
          Name or address of the new host
          <input
            required
            pattern="[\w.:\-]+"
            placeholder="node2.example.org"
            onInput={(event) => setHost(event.target.value)}
          />
        </label>
      </Show>
      <Problem text={make.error()} />
      <div class="row buttons">
        <button type="button" onClick={() => props.close()}>
          Cancel
        </button>
        <button class="primary">{make.busy() ? "Working…" : "Make a token"}</button>
      </div>
    </form>
  );
  return (
    <Dialog title="Add a node" close={props.close}>
      <Show when={made()} fallback={<Question />}>
        {(made) => (
          <>
            <p>Start the new node:</p>
            <Copyable
              name="Command"
              text={`rockpool-node start ${flags()}${store()} --join ${props.through} --token-file -`}
            />
            <Show when={props.store}>
              <p>Add the members’ other settings for the database, such as --store-password-file.</p>
            </Show>
            <p>
              Then paste this token there. It is secret, shown only now, and good until{" "}
              {moment(made().expires_at_us / 1000)}.
            </p>
            <Copyable name="Token" text={made().token} />
            <p class="note" role="status">
              {newcomer() ? `n${newcomer()!.id} has joined.` : "Waiting for the new node…"}
            </p>
            <div class="row buttons">
              <button ref={(button) => onMount(() => button.focus())} onClick={() => props.close()}>
                Close
              </button>
            </div>
          </>
        )}
      </Show>
    </Dialog>
  );
}
