// Counts of people and pools, and the list of pools.

import { Administration } from "./Administration";
import type { Cluster } from "./api";
import { duration, short, shown } from "./figures";
import { Tile } from "./parts";
import { type Chart, Plots } from "./Plots";

const CHARTS: Chart[] = [
  { title: "Presence", lines: { present: "devices", pools: "open pools" }, idle: "no device had a pool open" },
  {
    title: "Calls of devices a second",
    lines: { calls: "at this node" },
    format: short,
    idle: "no device called this node",
  },
  {
    title: "Latency of those calls",
    lines: { call_median: "median", call_p99: "99th percentile" },
    format: duration,
    idle: "no device called this node",
  },
];

export function Pools(props: { cluster: Cluster }) {
  const count = (metric: string) => shown(props.cluster.figures[metric]);
  return (
    <>
      <dl class="tiles">
        <Tile name="Pools" value={count("rockpool_pools")} hint={`${count("rockpool_pools_open")} open now`} />
        <Tile
          name="Accounts"
          value={count("rockpool_accounts")}
          hint={`${count("rockpool_accounts_present")} present`}
        />
        <Tile name="Devices" value={count("rockpool_devices")} hint={`${count("rockpool_devices_present")} present`} />
        <Tile name="Memberships" value={count("rockpool_pool_memberships")} hint="in all pools" />
      </dl>
      <Plots charts={CHARTS} />
      <Administration kind="pools" />
      <p class="muted small">
        What is said and shared in a pool is encrypted between its devices. No node can read it.
      </p>
    </>
  );
}
