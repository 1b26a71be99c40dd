// What needs an operator, in sentences, the gravest first. The thresholds are those of docs/alerts.yml.

import { type Overview, sentence } from "./api";
import { ofMember } from "./figures";

const FREE_BYTES_MIN = 2 ** 30;
const LAG_ENTRIES_MAX = 10_000;
const LOCK_WAIT_SECONDS_MAX = 60;

export function troubles({ cluster, not_ready }: Overview): string[] {
  const found = not_ready ? [sentence(`this node can't do its work: ${not_ready}`)] : [];
  if (!cluster) return found;
  const voters = cluster.figures['rockpool_raft_voters{group="1"}'] ?? 0;
  const answering = cluster.members.filter(({ role }) => ["leader", "follower", "candidate"].includes(role)).length;
  if (not_ready && voters && answering * 2 <= voters) {
    found[0] =
      `No majority: this node reaches ${answering} of ${voters} voters, and ${Math.floor(voters / 2) + 1} are needed. ` +
      "It serves no SQL and no device until the others are started again, or the network to them is mended.";
  }
  if (cluster.figures.rockpool_state_damaged)
    found.push("This node's data is damaged and not repaired yet; see its log.");
  for (const member of cluster.members) {
    if (member.error) found.push(sentence(`n${member.id} does not answer at ${member.grpc}: ${member.error}`));
    if (member.store_problem) found.push(sentence(`n${member.id}: ${member.store_problem}`));
    if ((ofMember(cluster, member, "rockpool_member_disk_free_bytes") ?? Infinity) < FREE_BYTES_MIN)
      found.push(`The disk of n${member.id} is nearly full.`);
    if ((ofMember(cluster, member, "rockpool_member_lag_entries") ?? 0) > LAG_ENTRIES_MAX)
      found.push(`n${member.id} is far behind.`);
  }
  if (cluster.members.length === 2 && !cluster.external_store)
    found.push("Of two members both are needed for a majority. Add a third.");
  if ((cluster.figures.rockpool_sql_longest_lock_wait_seconds ?? 0) > LOCK_WAIT_SECONDS_MAX)
    found.push("A session has waited long for a lock; Sessions shows who holds it.");
  return found;
}
