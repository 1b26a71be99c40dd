// Where the time of SQL goes.

import { createMemo, createSignal } from "solid-js";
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

const ORDERS = {
  Total: (it: Statement) => it.total_us,
  Mean: (it: Statement) => it.total_us / it.calls,
  Longest: (it: Statement) => it.longest_us,
  Calls: (it: Statement) => it.calls,
  Failed: (it: Statement) => it.failures,
};

export function Statements() {
  const statements = poll<Listed<Statement>>(() => "statements");
  const [order, setOrder] = createSignal<keyof typeof ORDERS>("Total");
  const [sought, setSought] = createSignal("");
  const all = () => statements.answer?.rows ?? [];
  const total = createMemo(() => all().reduce((sum, it) => sum + it.total_us, 0) || 1);
  const rows = createMemo(() =>
    all()
      .filter((it) => `${it.text} ${it.role}`.toLowerCase().includes(sought()))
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
    { name: "Role", cell: (it) => <bdi>{it.role}</bdi> },
  ];
  return (
    <Panel
      title="Statements"
      hint="At this node since it started, without their values. Waiting counts."
      tools={<Choice name="Order" among={ORDERS} chosen={order()} choose={setOrder} />}
    >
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
            empty={sought() ? "No statement matches." : "No statement has run at this node yet."}
          />
        )}
      </Loaded>
    </Panel>
  );
}
