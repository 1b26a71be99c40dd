// Who may do what, as the ledger has it. The page only leaves out the buttons that would be refused.

import type { MemberView } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";

export const RANK: Record<MemberView["role"], number> = {
  banned: 0,
  unsigned: 0,
  deleted: 0,
  guest: 1,
  member: 2,
  admin: 3,
  owner: 4,
};

export const ROLE_NAMES: Record<MemberView["role"], string> = {
  banned: t("banned"),
  unsigned: t("unconfirmed"),
  deleted: t("account deleted"),
  guest: t("guest"),
  member: t("member"),
  admin: t("admin"),
  owner: t("owner"),
};

/** One's own rank in the open pool; as last known, while the cluster has not told the members. */
export function useRank(): () => number {
  const [{ home }, pool] = [useApp(), usePool()];
  return () => {
    if (home().account?.guest) return RANK.guest;
    const me = pool.members().find((it) => it.me) ?? home().pools.find((it) => it.pool_id === pool.id);
    return RANK[me?.role as MemberView["role"]] ?? RANK.member;
  };
}
