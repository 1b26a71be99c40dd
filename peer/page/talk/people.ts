// Who is behind a device. While the cluster is away little may be known of that.

import { createMemo } from "solid-js";
import type { DeviceView } from "../api";
import { useApp, usePool } from "../context";

export type People = ReturnType<typeof createPeople>;

export function createPeople() {
  const [app, pool] = [useApp(), usePool()];
  const owners = createMemo(
    () => new Map(pool.members().flatMap((it) => it.devices.map(({ device_id }) => [device_id, it] as const))),
  );
  return {
    myLogin: () => app.home().account?.login_name ?? "",
    isAdmin: () => pool.members().some((it) => it.me && ["owner", "admin"].includes(it.role)),
    others: () => pool.members().filter((it) => !it.me && !["banned", "unsigned"].includes(it.role)),
    login: (from: DeviceView) => owners().get(from.device_id)?.login_name,
    isMine: (from: DeviceView) => from.this_device || !!owners().get(from.device_id)?.me,
  };
}
