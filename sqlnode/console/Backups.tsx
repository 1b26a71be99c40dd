// The backup schedule, the backups that members have made, and how to take the next.

import { For, type JSX, Show, createMemo } from "solid-js";
import { bytes, moment } from "../../proto/pages/format";
import { type Backup, type Cluster, type Overview, command } from "./api";
import { duration, micros, shown } from "./figures";
import { type Column, Copyable, Panel, Table, Tile } from "./parts";

const COLUMNS: Column<Backup & { from: number }>[] = [
  { name: "Taken", cell: (it) => moment(it.taken_at_us / 1000) },
  {
    name: "Outcome",
    cell: (it) =>
      it.fingerprint ? <span class="badge good">sent whole</span> : <span class="badge bad">broken off</span>,
  },
  { name: "Sent by", cell: (it) => `n${it.from}` },
  { name: "Asked by", cell: (it) => `n${it.by_node}` },
  { name: "Size", class: "number", cell: (it) => bytes(it.bytes) },
  { name: "Took", class: "number", cell: (it) => micros(it.took_us) },
  { name: "Fingerprint", class: "wide", cell: (it) => <code>{it.fingerprint}</code> },
];

export function Backups(props: { overview: Overview; cluster: Cluster }): JSX.Element {
  return (
    <Show when={props.cluster.external_store} fallback={<NodeBackups {...props} />}>
      {(url) => (
        <Panel title="Backups" hint="The nodes are stateless, and take none.">
          <p>
            The data is in <code>{url()}</code>. Back it up with that database’s tools, and keep a copy of{" "}
            <code>ca.crt</code>, <code>tls/ca.key</code> and <code>pgpass</code> from a node’s folder.
          </p>
        </Panel>
      )}
    </Show>
  );
}

function NodeBackups(props: { overview: Overview; cluster: Cluster }): JSX.Element {
  const rows = createMemo(() =>
    props.cluster.members
      .flatMap((member) => member.backups.map((backup) => ({ ...backup, from: member.id })))
      .sort((one, other) => other.taken_at_us - one.taken_at_us),
  );
  const last = () => props.cluster.figures.rockpool_backup_last_timestamp_seconds;
  const since = (seconds?: number) => (seconds ? `${duration(props.overview.now_us / 1e6 - seconds)} ago` : "none");
  const folder = `/backups/${new Date().toISOString().slice(0, 10)}`;
  return (
    <>
      <dl class="tiles">
        <Tile name="Last backup" value={since(last())} bad={!last()} />
        <Tile
          name="Size of the last full one"
          value={shown(props.cluster.figures.rockpool_backup_last_size_bytes, bytes)}
        />
        <Tile name="It took" value={shown(props.cluster.figures.rockpool_backup_last_duration_seconds, duration)} />
      </dl>
      <Panel title="Schedule" hint="The leader writes full and incremental backups, for restores to any moment.">
        <Show
          when={props.cluster.backup_schedule}
          fallback={
            <>
              <p>No backups are scheduled.</p>
              <Copyable
                name="Command to schedule backups"
                text={command(props.cluster, "backup schedule --to s3://BUCKET/rockpool --encrypt-to backup.key.pub")}
              />
            </>
          }
        >
          {(schedule) => (
            <>
              <p>
                To <code>{schedule().destination}</code>, {schedule().encrypted ? "encrypted" : "not encrypted"}, kept
                for {duration(schedule().keep_seconds)}.
              </p>
              <p>
                Incremental every {shown(props.cluster.figures.rockpool_backup_schedule_interval_seconds, duration)};
                the latest: {since(props.cluster.figures.rockpool_backup_schedule_restorable_timestamp_seconds)}. Full
                every {duration(schedule().full_every_seconds)}; the latest:{" "}
                {since(props.cluster.figures.rockpool_backup_schedule_full_timestamp_seconds)}.
              </p>
              <For each={schedule().errors}>
                {(error) => (
                  <p>
                    <span class="badge bad">failed</span> {error}
                  </p>
                )}
              </For>
            </>
          )}
        </Show>
      </Panel>
      <Panel title="Backups" hint="The latest full ones of each member that answers">
        <Table
          name="Backups"
          rows={rows()}
          columns={COLUMNS}
          empty="No backup is known. Replicas don’t help against a dropped table."
        />
      </Panel>
      <Panel title="Taking one" hint="On this node’s host. The cluster goes on meanwhile.">
        <Copyable name="Command to take a backup" text={command(props.cluster, `backup --to ${folder}`)} />
        <p>
          A node knows what it has sent, not whether the files are still there. This checks them, and prints their
          fingerprint:
        </p>
        <Copyable name="Command to verify a backup" text={`rockpool-node backup verify ${folder}`} />
      </Panel>
    </>
  );
}
