// Who is connected, and who waits for whom.

import { Show, createMemo, createSignal } from "solid-js";
import { counted } from "../../proto/pages/format";
import { type Listed, type Overview, ask, poll } from "./api";
import { micros, shown } from "./figures";
import { type Column, Confirm, Loaded, Panel, Table } from "./parts";

type Session = {
  id: number;
  role: string;
  from: string;
  application: string;
  state: string;
  since_us: number;
  transaction_since_us: number | null;
  statement: string | null;
};
type Lock = {
  pid: number;
  node: number | null;
  kind: "row" | "table" | "advisory";
  target: string;
  mode: string;
  count: number;
  waits_since_us: number | null;
};

export function Sessions(props: { overview: Overview }) {
  const polled = poll<{ now_us: number; sessions: Listed<Session>; locks: Listed<Lock> | null }>(() => "sessions");
  const [ending, setEnding] = createSignal<Session>();
  const age = (since_us: number | null) => shown(since_us, (since) => micros(polled.answer!.now_us - since));
  const waiting = createMemo(
    () => new Set(polled.answer?.locks?.rows.filter((it) => it.waits_since_us).map((it) => it.pid)),
  );
  const sessions: Column<Session>[] = [
    { name: "Session", cell: (it) => it.id },
    { name: "Role", cell: (it) => <bdi>{it.role}</bdi> },
    {
      name: "Client",
      cell: (it) => (
        <>
          <bdi>{it.application}</bdi>
          <div class="muted small">{it.from}</div>
        </>
      ),
    },
    {
      name: "State",
      cell: (it) =>
        it.state === "active" && waiting().has(it.id) ? (
          <span class="badge bad">waits for a lock</span>
        ) : (
          <span class="badge" classList={{ warn: it.state.includes("transaction") }}>
            {it.state}
          </span>
        ),
    },
    { name: "For", class: "number", cell: (it) => age(it.since_us) },
    { name: "Transaction", class: "number", cell: (it) => age(it.transaction_since_us) },
    { name: "Latest statement", class: "wide", cell: (it) => <code dir="ltr">{it.statement}</code> },
  ];
  const end: Column<Session> = {
    name: "Action",
    cell: (it) => (
      <button class="quiet danger small" aria-label={`End session ${it.id}`} onClick={() => setEnding(it)}>
        End
      </button>
    ),
  };
  const locks: Column<Lock>[] = [
    { name: "Session", cell: (it) => it.pid },
    { name: "Node", cell: (it) => shown(it.node, (node) => `n${node}`) },
    {
      name: "State",
      cell: (it) =>
        it.waits_since_us ? (
          <span class="badge bad">waits for {age(it.waits_since_us)}</span>
        ) : (
          <span class="badge">holds</span>
        ),
    },
    {
      name: "What",
      class: "wide",
      cell: (it) => (
        <>
          {it.kind === "row" ? `${counted(it.count, "row")} of` : `${it.kind} lock`} <code dir="ltr">{it.target}</code>
        </>
      ),
    },
    { name: "Mode", cell: (it) => it.mode },
  ];
  return (
    <Loaded from={polled}>
      {(answer) => (
        <>
          <Panel title="Sessions" hint="At this node, the oldest transaction first">
            <Table
              name="Sessions"
              {...answer().sessions}
              columns={props.overview.cluster ? [...sessions, end] : sessions}
              empty="No SQL client is connected to this node."
            />
          </Panel>
          <Panel title="Locks" hint="Of the whole cluster, the longest wait first">
            <Table
              name="Locks"
              rows={answer().locks?.rows ?? []}
              count={answer().locks?.count}
              columns={locks}
              empty={answer().locks ? "Nothing is locked." : "Only a leader knows the locks, and none answers."}
            />
          </Panel>
          <Show when={ending()} keyed>
            {({ id, role }) => (
              <Confirm
                title={`End session ${id}?`}
                verb="End the session"
                work={() => ask("DELETE", `sessions/${id}`)}
                close={() => setEnding()}
              >
                <p>
                  This connection of <bdi>{role}</bdi> is closed. What it has not committed is rolled back, and its
                  locks are freed.
                </p>
              </Confirm>
            )}
          </Show>
        </>
      )}
    </Loaded>
  );
}
