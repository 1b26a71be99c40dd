// Who is behind a device. While the cluster is away little may be known of that.

import type { DeviceView } from "../api";
import { useApp, usePool } from "../context";
import { RANK } from "../people/roles";

export type People = ReturnType<typeof createPeople>;

export function createPeople() {
  const [app, pool] = [useApp(), usePool()];
  const { owners } = pool;
  return {
    myLogin: () => app.home().account?.login_name ?? "",
    isAdmin: () => pool.members().some((it) => it.me && ["owner", "admin"].includes(it.role)),
    others: () => pool.members().filter((it) => !it.me && !["banned", "unsigned", "deleted"].includes(it.role)),
    login: (from: DeviceView) => owners().get(from.device_id)?.login_name,
    /** Returns the names by which these people can be mentioned. A guest goes by the display name too. */
    mentionNames: (logins: string[]) =>
      logins.flatMap((login) => {
        const member = pool.members().find((it) => it.login_name === login);
        return member?.role === "guest" ? [login, member.display_name] : [login];
      }),
    /** Whether this account's role is that of a moderator, and above the author's. A former member has none. */
    outranks(from: DeviceView) {
      const [mine, theirs] = [pool.members().find((it) => it.me), owners().get(from.device_id)];
      return !!mine && RANK[mine.role] > Math.max(RANK.member, theirs ? RANK[theirs.role] : 0);
    },
    /** Whether a message or offer is a whisper between this account and `login`. */
    isBetween(it: DeviceView & { whispered_to: string | null }, login: string) {
      const author = owners().get(it.device_id);
      const other = it.this_device || author?.me ? it.whispered_to?.split("/")[0] : author?.login_name;
      return it.whispered_to !== null && other === login;
    },
    isMine: (from: DeviceView) => from.this_device || !!owners().get(from.device_id)?.me,
  };
}
