// Files on the page of `rockpool web`, and the pool's map.

import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Page } from "@playwright/test";
import type { MappedDevice } from "../../peer/page/api";
import { layout } from "../../peer/page/map/layout";
import { drop } from "./drop";
import type { Native } from "./programs";
import { expect, inspect, section, shot, test } from "./world";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const card = (page: Page, list: string, name: string) =>
  page.getByRole("region", { name: list }).getByRole("group", { name, exact: true });

function put(path: string, content: string | Buffer, mode = 0o644) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content, { mode });
  return path;
}

function spools(device: Native) {
  const inside = (folder: string) => (existsSync(folder) ? readdirSync(folder).map((it) => join(folder, it)) : []);
  return inside(join(device.folder, ".rockpool/spool")).flatMap(inside);
}

async function confirmed(page: Page, deed: string, name: string) {
  await button(page, `${deed} ${name}`).click();
  await button(page, deed).click();
}

test("a dropped folder has the root of the command line, and one that is given up leaves nothing", async ({
  world,
}) => {
  const [ann, ben] = await world.pool("ann", "ben");
  const umask = process.umask(0o077);
  const web = ann.start("web", "--port", "0", "--no-browser");
  process.umask(0o022);
  // More than one answer of `readEntries`, and more than one request.
  const shore = join(world.folder, "shore");
  for (let number = 0; number < 130; number++) put(join(shore, `shells/${number}`), `shell ${number}`);
  put(join(shore, "deep/über/🦀 crab"), randomBytes(300_000));
  put(join(shore, "nothing"), "");
  mkdirSync(join(shore, "deep/empty"));
  process.umask(umask);
  const page = await world.visit(await web.says(/"url":"([^"]+)"/));
  await section(page, "Files");

  async function dropHalf() {
    let requests = 0;
    await page.route("**/files/drops/*", (route) => (++requests === 1 ? route.continue() : undefined), { times: 2 });
    await drop(page, shore);
    await expect.poll(() => requests).toBe(2);
    await expect(page.getByRole("progressbar", { name: "Copying" })).toBeVisible();
    expect(spools(ann)).toHaveLength(1);
  }

  await test.step("cancelled, or the page goes", async () => {
    for (const giveUp of [() => button(page, "Cancel sharing shore").click(), () => page.reload()]) {
      await dropHalf();
      await shot(page, "copying");
      await giveUp();
      await expect.poll(() => spools(ann)).toEqual([]);
      await expect(page.getByText("Nothing is shared yet.")).toBeVisible();
    }
  });

  const begun = page.waitForRequest("**/files/drops");
  await drop(page, shore);
  await expect(card(page, "Shared files", "shore")).toContainText("132 files");
  const [{ id }] = await ann.run("offers");
  expect((await ann.run("send", shore)).id).toBe(id);
  await ben.daemon!.says(new RegExp(id));
  expect((await ben.run("get", id, "--to", ben.folder)).files).toBe(132);

  await test.step("requests that no page makes", async () => {
    const { "content-length": _, ...headers } = await (await begun).allHeaders();
    const url = (path: string) => new URL(path, page.url()).href;
    const post = (path: string, data: object) => page.request.post(url(path), { headers, data });
    const { pool_id: pool } = await ann.run("status");
    for (const [path, bytes, code] of [
      [["..", "out"], 0, "invalid"],
      [[join(world.folder, "out")], 0, "invalid"],
      [["vast"], 2 ** 60, "disk"],
    ]) {
      expect(await (await post("/files/drops", { pool, items: [{ path, bytes }] })).text()).toContain(
        `"code":"${code}"`,
      );
    }
    expect(spools(ann)).toHaveLength(1);
    const [held] = await (await post(`/files/held/${id}`, {})).json();
    const served = await page.request.get(url(held.url));
    expect((await served.body()).equals(readFileSync(join(world.folder, ...held.path)))).toBe(true);
    expect(served.headers()).toMatchObject({
      "content-type": "application/octet-stream",
      "content-disposition": "attachment",
      "content-security-policy": expect.stringContaining("sandbox"),
    });
    expect((await page.request.get(url(`/files/held/${id}/0/${id}`))).status()).toBe(404);
  });

  await page.getByLabel("Share a folder").setInputFiles(join(shore, "shells"));
  await expect(card(page, "Shared files", "shells")).toBeVisible();
  expect((await ann.run("offers")).at(-1).id).toBe((await ann.run("send", join(shore, "shells"))).id);
  await confirmed(page, "Stop sharing", "shells");
  await expect.poll(() => spools(ann)).toHaveLength(1);
  await confirmed(page, "Stop sharing", "shore");
  await expect.poll(() => spools(ann)).toEqual([]);

  await test.step("the programs are killed", async () => {
    await dropHalf();
    // Neither gets the time to tidy up after the other.
    web.process.kill("SIGSTOP");
    await ann.daemon!.kill();
    await web.kill();
    expect(spools(ann)).toHaveLength(1);
    await ann.open();
    await expect.poll(() => spools(ann)).toEqual([]);
    expect(await ann.run("offers")).toEqual([]);
  });

  await test.step("the pool is left", async () => {
    const bens = await world.pageOf(ben);
    await section(bens, "Files");
    await bens.getByLabel("Share files").setInputFiles(join(shore, "shells/1"));
    await ann.daemon!.says(/"event":"offer","id":"\w+","name":"1"/);
    await ben.run("close");
    expect(spools(ben)).toHaveLength(1);
    await ben.run("pool", "leave", "reef");
    expect(spools(ben)).toEqual([]);
  });
});

test("pictures show, downloads are steered, and the map has the link @firefox-long", async ({ world }) => {
  const [ann, ben] = await world.pool("ann", "ben");
  mkdirSync(join(ann.folder, "Downloads"));
  const page = await world.pageOf(ann);
  await section(page, "Files");
  const tide = randomBytes(2 << 20);

  await test.step("a preview is no download, and goes on request", async () => {
    await ben.run("send", put(join(ben.folder, "tide.bin"), tide));
    await ben.run("send", put(join(ben.folder, "view.png"), await shot(page, "view")));
    await expect(page.getByRole("img", { name: "view.png" })).toBeVisible();
    await expect(page.getByText("What you download shows here.")).toBeVisible();
    await page.getByLabel("Show pictures").uncheck();
    await page.getByText("Pictures and sound:").click();
    await button(page, "Free all of it").click();
    await button(page.getByRole("dialog"), "Delete").click();
    await expect.poll(() => ann.run("downloads")).toEqual([]);
    await page.getByLabel("Show pictures").check();
    await expect(page.getByRole("img", { name: "view.png" })).toBeVisible();
    await button(page, "Download view.png").click();
    await expect(card(page, "Downloads", "view.png")).toContainText("Finished");
  });

  await test.step("wait, prefer, pause, fail, retry", async () => {
    await ben.daemon!.kill("SIGTERM");
    await expect(card(page, "Shared files", "tide.bin")).toContainText("nobody who has it is here");
    await button(page, "Download tide.bin").click();
    const download = card(page, "Downloads", "tide.bin");
    await expect(download).toContainText("Waiting");
    await button(page, "Priority for tide.bin").click();
    await expect(download.getByRole("button", { pressed: true })).toBeVisible();
    await inspect(page, "files");
    await ann.run("downloads", "first", (await ann.run("downloads")).at(-1).offer, "--undo");
    await button(page, "Pause tide.bin").click();
    await expect(download).toContainText("Paused");
    const { to } = (await ann.run("downloads"))[0];
    await confirmed(page, "Delete", "view.png");
    await expect.poll(() => readdirSync(to)).toEqual([]);
    rmSync(to, { recursive: true });
    put(to, "in the way");
    await button(page, "Resume tide.bin").click();
    await expect(button(page, "Priority for tide.bin")).toHaveAttribute("aria-pressed", "false");
    await ben.open();
    await expect(download).toContainText("a download needs a folder");
    rmSync(to);
    await button(page, "Retry tide.bin").click();
    await expect(download).toContainText("Finished");
    expect(readFileSync(join(to, "tide.bin")).equals(tide)).toBe(true);
  });

  await test.step("hidden names and programs are asked about", async () => {
    await ben.run("send", put(join(ben.folder, ".run"), "true", 0o755));
    await button(page, "Download .run").click();
    await page.getByLabel("Let them be run").check();
    await shot(page, "asking");
    await button(page, "Download").click();
    await expect(card(page, "Downloads", ".run")).toContainText("Finished");
    expect((await ann.run("downloads")).at(-1).allow).toEqual({ hidden: false, executable: true });
  });

  await test.step("a whispered file", async () => {
    await page.getByLabel("For whom").selectOption("ben");
    await page.getByLabel("Share files").setInputFiles(put(join(ann.folder, "secret.txt"), "pearls"));
    await ben.daemon!.says(/"name":"secret.txt".*"whispered_to":"ben"/);
  });

  await section(page, "Talk");
  await expect(page.getByRole("group", { name: "secret.txt" })).toContainText("only for ben");
  await shot(page, "conversation");
  await section(page, "Map");
  const row = page.getByRole("row", { name: /^Ben/ });
  await expect(row).toContainText(/Ann.*Direct, UDP/);
  await expect(async () => {
    await ben.run("say", "splash");
    await expect(row.getByRole("cell").last()).toContainText(/^[1-9][\d.]* \w*B\/s in/, { timeout: 1000 });
  }).toPass();
  await inspect(page, "map");
});

test("no two devices of a map touch", () => {
  const panels = [[0], [1], [2]];
  for (let next = 0; panels.length < 100; next++) panels.push([...panels[next], 0], [...panels[next], 1]);
  for (const count of [2, 8, 9, 27, 63, 300]) {
    const place = (index: number) => (count > 8 ? { panel: panels[Math.floor(index / 3)], seat: index % 3 } : null);
    const { points, dot } = layout(
      Array.from({ length: count }, (_, index) => ({ place: place(index) }) as MappedDevice),
    );
    const gaps = points.flatMap((one, at) => points.slice(0, at).map(({ x, y }) => Math.hypot(one.x - x, one.y - y)));
    expect(
      gaps.filter((gap) => gap <= 2 * dot),
      `${count} devices`,
    ).toEqual([]);
    expect(dot).toBeGreaterThan(4);
  }
});
