// What a page can ask of its device, asked without the page.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Event } from "../../peer/page/api";
import type { Device } from "../../peer/page/device";
import { Lines } from "../../peer/page/device/lines";
import type { Native } from "./programs";
import { PASSWORD as password, type World, expect, test } from "./world";

type Ask = Device["ask"];

/** The browser only lends its WebSocket. */
async function deskOf(world: World, device: Native): Promise<Ask> {
  const url = new URL(await device.start("web", "--port", "0").says(/"url":"([^"]+)"/));
  const page = await world.visit(`${url.origin}/nothing`);
  const unsent: string[] = [];
  const flush = () => socket.evaluate((socket, lines) => lines.forEach((line) => socket.send(line)), unsent.splice(0));
  const lines = new Lines((line) => unsent.push(line) === 1 && queueMicrotask(flush));
  page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => lines.receive(String(payload))));
  const socket = await page.evaluateHandle(async (token) => {
    const { secret } = await (await fetch("/enter", { method: "POST", headers: { "x-rockpool-token": token } })).json();
    const socket = new WebSocket(`ws://${location.host}/lines`, ["rockpool", secret]);
    await new Promise((opened) => (socket.onopen = opened));
    return socket;
  }, url.searchParams.get("token")!);
  return lines.ask;
}

/** Asks, and at once gives up. */
function abandon(asking: (options: { signal: AbortSignal }) => Promise<unknown>) {
  const stop = new AbortController();
  asking({ signal: stop.signal }).catch(() => {});
  stop.abort();
}

/** How it ends for the old device and for the new one. */
async function link(old: Ask, fresh: Ask, yes: boolean) {
  let linking;
  const code = await new Promise<string>((shown) => {
    linking = fresh("link", { device_name: "phone" }, { onEvent: (it) => it.event === "link_code" && shown(it.code) });
  });
  const onEvent = (it: Event) => it.event === "link_asks" && it.device_name === "phone" && old("approve_link", { yes });
  return (await Promise.allSettled([old("confirm_link", { code }, { onEvent }), linking])).map((it) => it.status);
}

test("from empty homes to a pool that outlives its cluster", async ({ world }) => {
  const devices = ["ann", "gus", "phone"].map(world.device);
  const [laptop] = devices;
  const address = await world.node().address();
  const [ann, gus, phone] = await Promise.all(devices.map((device) => deskOf(world, device)));

  mkdirSync(join(laptop.folder, ".config"));
  writeFileSync(join(laptop.folder, ".config/user-dirs.dirs"), 'XDG_DOWNLOAD_DIR="$HOME/Hentet"\n');
  expect(await ann("home", {})).toMatchObject({ server: null, downloads_folder: join(laptop.folder, "Hentet") });
  await expect(ann("status", {})).rejects.toMatchObject({ code: "unavailable" });

  await test.step("a sign-up that nobody waits for is finished all the same", async () => {
    await ann("add_server", { address });
    abandon((options) => ann("sign_up", { login_name: "ann", display_name: "", password, device_name: "pc" }, options));
    await expect.poll(() => ann("home", {})).toMatchObject({ account: { has_key: true, guest: false } });
    await ann("rename", { display_name: "Ann" });
  });

  const { pool_id: pool } = await ann("create_pool", { name: "reef" });
  await test.step("a pool takes the place of one that another process has open", async () => {
    const cove = await laptop.run("pool", "create", "cove");
    await laptop.open("cove");
    expect((await ann("home", {})).open_pool).toBe(cove.pool_id);
    await ann("open_pool", { pool });
    expect((await ann("status", {})).pool).toBe("reef");
    expect(await laptop.daemon!.ended).toBe(0);
    await ann("leave_pool", { pool: cove.pool_id });
    expect(await ann("pools", {})).toMatchObject([{ name: "reef" }]);
  });

  await test.step("aborted requests free their places, and the others keep their order", async () => {
    for (let count = 0; count < 600; count++) abandon((options) => ann("subscribe", {}, options));
    const texts = [..."abcdefghij"];
    const [first] = await Promise.all(texts.map((text) => ann("say", { text })));
    expect((await ann("history", { limit: 10 })).map((it) => it.text)).toEqual(texts);
    await laptop.run("save", first.id);
    expect((await ann("saved", {})).saved).toMatchObject([{ text: "a", pool: "reef" }]);
    await ann("delete_saved", { pool, message: first.id });
    expect((await ann("saved", {})).saved).toEqual([]);
    await expect(ann("say", { text: "é".repeat(600_000) })).rejects.toMatchObject({ code: "limit" });
  });

  await test.step("a guest comes with nothing but a link, and stays", async () => {
    await ann("settings", { pool, change: { keep_seconds: 86_400, inviters: "admins" } });
    expect((await ann("settings", { pool, change: { guests: true } })).keep_seconds).toBe(86_400);
    const settings = await ann("settings", { pool, change: { keep_seconds: null } });
    expect(settings).toMatchObject({ inviters: "admins", guests: true, history: "all", keep_seconds: null });
    const { link: invite } = await ann("invite", { pool, uses: 2, ttl_seconds: 3600 });
    await gus("visit", { invite, display_name: "Gus", device_name: "pad" });
    expect(await gus("home", {})).toMatchObject({ account: { guest: true }, pools: [{ name: "reef" }] });
    const signed = await gus("sign_up", { login_name: "gus", display_name: "", password, device_name: "" });
    await gus("log_out", {});
    expect(await gus("home", {})).toMatchObject({ account: null, pools: [] });
    await gus("recover", { recovery_key: signed.recovery_key!, password, device_name: "pad" });
    await gus("open_pool", { pool });
    const elsewhere = invite.replace(/#\w+/, `#${"0".repeat(64)}`);
    await expect(gus("join_pool", { invite: elsewhere })).rejects.toThrow("another cluster");
    const [open] = await ann("invites", { pool });
    expect(open).toMatchObject({ by: "ann", uses_left: 1 });
    await ann("end_invite", { pool, invite: open.invite_id });
    expect(await ann("invites", { pool })).toEqual([]);
  });

  const { account_id: account, device_id: device } = (await gus("home", {})).account!;
  const others = async () => (await ann("members", { pool })).filter((member) => !member.me);
  await test.step("words, roles and reports", async () => {
    const { theirs, qr, key } = await ann("words", { pool, account });
    expect(await devices[1].run("contact", "verify", "ann")).toMatchObject({ own_words: theirs.join(" "), qr });
    await expect(ann("verify", { pool, account, key: "00" })).rejects.toMatchObject({ code: "denied" });
    await ann("verify", { pool, account, key });
    await ann("report", { pool, device, cheat: "flood" });
    expect(await gus("reports", { pool })).toMatchObject([{ device: "gus/pad", evidence: "testimony" }]);
    await ann("dismiss_reports", { pool, device });
    expect(await gus("reports", { pool })).toEqual([]);
    await ann("set_role", { pool, account, role: "admin" });
  });

  await test.step("a new device is refused, let in, and thrown out", async () => {
    await phone("add_server", { address });
    await phone("log_in", { login_name: "ann", password, device_name: "phone" });
    expect(await link(ann, phone, false)).toEqual(["rejected", "rejected"]);
    await expect(phone("open_pool", { pool })).rejects.toThrow("lacks your account's key");
    expect(await link(ann, phone, true)).toEqual(["fulfilled", "fulfilled"]);
    const { device_id: device, has_key } = (await phone("home", {})).account!;
    expect(has_key).toBe(true);
    await ann("rename_device", { device, name: "lost" });
    await ann("revoke_device", { device });
    expect((await ann("devices", {})).find((it) => !it.this_device)).toMatchObject({ name: "lost", revoked: true });
  });

  await test.step("without the cluster, members are listed and removed by the open pool", async () => {
    const expected = [{ login_name: "gus", role: "admin", standing: "verified", devices: [{ name: "pad" }] }];
    await expect.poll(others).toMatchObject(expected);
    await world.node().kill();
    await expect.poll(() => ann("status", {})).toMatchObject({ cluster_connected: false });
    expect(await others()).toMatchObject(expected);
    await ann("remove_member", { pool, account });
    expect(await others()).toEqual([]);
  });
});
