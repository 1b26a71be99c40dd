// The tables and their estimated sizes.

import { type JSX, createMemo, createSignal } from "solid-js";
import { bytes } from "../../proto/pages/format";
import { type Listed, poll } from "./api";
import { type Column, Loaded, Panel, Table } from "./parts";

type TableSize = { id: number; schema: string; name: string; bytes: number };

const EVERY_MS = 5000;

export function Tables(): JSX.Element {
  const tables = poll<Listed<TableSize>>(() => "tables", EVERY_MS);
  const [sought, setSought] = createSignal("");
  const all = () => tables.answer?.rows ?? [];
  const total = createMemo(() => all().reduce((sum, it) => sum + it.bytes, 0) || 1);
  const rows = () => all().filter((it) => `${it.schema}.${it.name}`.toLowerCase().includes(sought()));
  const columns: Column<TableSize>[] = [
    { name: "Schema", cell: (it) => <bdi>{it.schema}</bdi> },
    { name: "Table", class: "fill", cell: (it) => <bdi>{it.name}</bdi> },
    { name: "Size", class: "number", cell: (it) => bytes(it.bytes) },
    {
      name: "Share of size",
      cell: (it) => <progress class="share" aria-label="Share of size" value={it.bytes / total()} />,
    },
  ];
  return (
    <Panel
      title="Tables"
      hint="Estimated at this node, with indexes and old versions. In a table above 64 KiB, the latest writes may be missing."
    >
      <input
        type="search"
        aria-label="Filter"
        placeholder="Filter by schema or name"
        onInput={(event) => setSought(event.target.value.trim().toLowerCase())}
      />
      <Loaded from={tables}>
        {(listed) => (
          <Table
            name="Tables"
            rows={rows()}
            count={listed().count}
            columns={columns}
            empty={sought() ? "No table matches." : "This node has no tables yet."}
          />
        )}
      </Loaded>
    </Panel>
  );
}
