// Where the time of SQL goes.

import { For, createMemo, createSignal } from "solid-js";
import { type Listed, poll } from "./api";
import { micros, whole } from "./figures";
import { Choice, type Column, Loaded, Panel, Table } from "./parts";

type Statement = {
  role: string;
  text: string;
  calls: number;
  failures: number;
  rows: number;
  total_us: number;
  longest_us: number;
};

type Missing = { id: number; reason: keyof typeof REASONS };

const REASONS = { unreachable: "does not answer", earlier_release: "runs an earlier release" };
const SCOPES = { "All nodes": "cluster", "This node": "node" };
/** The node's own statements have no role. */
const roleOf = (it: Statement) => it.role || "(the node)";

const ORDERS = {
  Total: (it: Statement) => it.total_us,
  Mean: (it: Statement) => it.total_us / it.calls,
  Longest: (it: Statement) => it.longest_us,
  Calls: (it: Statement) => it.calls,
  Failed: (it: Statement) => it.failures,
};

export function Statements() {
  const [scope, setScope] = createSignal<keyof typeof SCOPES>("All nodes");
  const statements = poll<Listed<Statement> & { missing: Missing[] }>(() => `statements?scope=${SCOPES[scope()]}`);
  const [order, setOrder] = createSignal<keyof typeof ORDERS>("Total");
  const [sought, setSought] = createSignal("");
  const all = () => statements.answer?.rows ?? [];
  const total = createMemo(() => all().reduce((sum, it) => sum + it.total_us, 0) || 1);
  const rows = createMemo(() =>
    all()
      .filter((it) => `${it.text} ${roleOf(it)}`.toLowerCase().includes(sought()))
      .sort((one, other) => ORDERS[order()](other) - ORDERS[order()](one)),
  );
  const columns: Column<Statement>[] = [
    { name: "Statement", class: "wide", cell: (it) => <code dir="ltr">{it.text}</code> },
    { name: "Total", class: "number", cell: (it) => micros(it.total_us) },
    {
      name: "Share of time",
      cell: (it) => <progress class="share" aria-label="Share of time" value={it.total_us / total()} />,
    },
    { name: "Mean", class: "number", cell: (it) => micros(ORDERS.Mean(it)) },
    { name: "Longest", class: "number", cell: (it) => micros(it.longest_us) },
    { name: "Calls", class: "number", cell: (it) => whole(it.calls) },
    {
      name: "Failed",
      class: "number",
      cell: (it) => <span classList={{ bad: it.failures > 0 }}>{whole(it.failures)}</span>,
    },
    { name: "Rows", class: "number", cell: (it) => whole(it.rows) },
    { name: "Role", cell: (it) => <bdi classList={{ muted: !it.role }}>{roleOf(it)}</bdi> },
  ];
  return (
    <Panel
      title="Statements"
      hint="Since each node started, without their values. Waiting counts."
      tools={
        <>
          <Choice name="Nodes" among={SCOPES} chosen={scope()} choose={setScope} />
          <Choice name="Order" among={ORDERS} chosen={order()} choose={setOrder} />
        </>
      }
    >
      <For each={statements.answer?.missing}>
        {(node) => (
          <p class="note warn">
            n{node.id} {REASONS[node.reason]}, so its statements are not counted.
          </p>
        )}
      </For>
      <input
        type="search"
        aria-label="Filter"
        placeholder="Filter by text or role"
        onInput={(event) => setSought(event.target.value.toLowerCase())}
      />
      <Loaded from={statements}>
        {(listed) => (
          <Table
            name="Statements"
            rows={rows()}
            count={listed().count}
            columns={columns}
            empty={sought() ? "No statement matches." : "No statement has run yet."}
          />
        )}
      </Loaded>
    </Panel>
  );
}
