// Picking files, new versions, exclusions and the transfer settings, on the page of `rockpool web` and in a tab.

import { existsSync, mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Page } from "@playwright/test";
import { drop } from "./drop";
import type { Native } from "./programs";
import { visitAsGuest } from "./steps";
import { MIB, digest, generate, guestLink, serve } from "./tabs";
import { type World, expect, inspect, section, test } from "./world";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const card = (page: Page, list: string, name: string) =>
  page.getByRole("region", { name: list }).getByRole("group", { name, exact: true });

function writeFolder(folder: string, files: Record<string, string | Buffer>) {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), content);
  }
  return folder;
}

/** Opens the Files section of a guest's tab, in a browser that saves a folder's files one by one. */
async function guestTab(world: World, owner: Native) {
  const page = await world.visit("about:blank");
  await page.addInitScript(() => delete window.showDirectoryPicker);
  await page.goto(await guestLink(world, owner));
  await visitAsGuest(page, "Gus");
  await section(page, "Files");
  return page;
}

/** Saves each file of a finished download in a tab, and returns the saved copies by their paths in the offer. */
async function savedFiles(page: Page, name: string) {
  await button(page, `Save ${name}`).first().click();
  const dialog = page.getByRole("dialog");
  await dialog.waitFor();
  const saved: Record<string, string> = {};
  for (const row of await dialog.getByRole("button", { name: /^Save / }).all()) {
    const [download] = await Promise.all([page.waitForEvent("download"), row.click()]);
    saved[String(await row.getAttribute("aria-label")).slice("Save ".length)] = await download.path();
  }
  await button(page, "Close").click();
  return saved;
}

const texts = (files: Record<string, string>) =>
  Object.fromEntries(Object.entries(files).map(([name, path]) => [name, readFileSync(path, "utf8")]));

async function pick(page: Page, offer: string, ...paths: string[]) {
  await button(page, `Contents of ${offer}`).click();
  await button(page, "Pick files").click();
  for (const name of paths) await page.getByRole("checkbox", { name }).check();
  await button(page, "Download").click();
}

async function sentBytes(device: Native) {
  const uploads = (await device.run("uploads")) as { receivers: { sent_bytes: number }[] }[];
  return uploads.flatMap((it) => it.receivers).reduce((sum, it) => sum + it.sent_bytes, 0);
}

test("picked files arrive, the sender sees it, and a new version updates them", async ({ world }) => {
  const [ann, ben] = await world.pool("ann", "ben");
  const trip = writeFolder(join(ann.folder, "trip"), { "a [1].jpg": "one", "b.raw": "two" });
  await ann.run("send", trip);
  const page = await world.pageOf(ben);
  await section(page, "Files");
  await button(page, "Contents of trip").click();
  await button(page, "Pick files").click();
  await page.getByRole("checkbox", { name: "trip/a [1].jpg" }).check();
  await inspect(page, "pick");
  await button(page, "Download").click();
  await expect(card(page, "Downloads", "trip")).toContainText("Finished");
  const [{ to }] = (await ben.run("downloads")) as { to: string }[];
  const picture = () => readFileSync(join(to, "trip/a [1].jpg"), "utf8");
  expect([picture(), existsSync(join(to, "trip/b.raw"))]).toEqual(["one", false]);

  const anns = await world.pageOf(ann);
  await section(anns, "Files");
  await expect(card(anns, "Shared files", "trip")).toContainText("Ben on laptop has some of the files");
  await inspect(anns, "receivers");

  const { id } = (await ann.run("send", writeFolder(trip, { "a [1].jpg": "edited" }))) as { id: string };
  await ben.daemon!.says(new RegExp(id));
  // The page shows the old version alone, then both, then the new one alone.
  await expect(card(page, "Shared files", "trip")).toHaveText([/9\sB/]);
  await expect(button(page, "Download trip")).toBeVisible();
  await button(page, "Contents of trip").click();
  await page.getByLabel("Update my earlier download").check();
  await button(page, "Download").click();
  await expect.poll(picture).toBe("edited");
  await expect(page.getByText(/went to the trash/)).toBeVisible();
});

test("limits and accepted devices are set on the page", async ({ world }) => {
  const [ann, ben] = await world.pool("ann", "ben");
  const page = await world.pageOf(ben);
  await section(page, "Files");
  await page.getByText("Transfer settings").click();
  await page.getByLabel("Upload limit, MB/s").fill("0.001");
  await button(page, "Set limits").click();
  await expect(page.getByRole("alert").filter({ hasText: "lowest limit" })).toBeVisible();
  await page.getByLabel("Upload limit, MB/s").fill("2.5");
  await page.getByLabel("Relay files").uncheck();
  await button(page, "Set limits").click();
  await expect.poll(() => ben.run("limit")).toMatchObject({ upload_bytes_per_second: 2_500_000, relays_files: false });
  expect(await ben.run("limit", "--relay", "on")).toMatchObject({ relays_files: true });
  await inspect(page, "transfer-settings");

  await page.getByLabel("Download without asking from").selectOption({ label: "ann/laptop" });
  await button(page, "Accept its files").click();
  await expect(button(page, "Stop accepting")).toBeVisible();
  await ann.run("send", writeFolder(join(ann.folder, "scans"), { "1.pdf": "scan" }));
  await expect(card(page, "Downloads", "scans")).toContainText("Finished");
  await button(page, "Stop accepting").click();
  await expect.poll(() => ben.run("accept")).toMatchObject({ accepted: [] });
});

test("a tab picks files, and adds others after a reload", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const trip = writeFolder(join(ann.folder, "trip"), { a: "one", b: "two", c: "three" });
  await generate(join(trip, "big"), 8);
  await ann.run("send", trip);
  const page = await guestTab(world, ann);
  await pick(page, "trip", "trip/c", "trip/a");
  expect(texts(await savedFiles(page, "trip"))).toEqual({ "trip/a": "one", "trip/c": "three" });
  const storedBytes = await page.evaluate(async () => {
    let bytes = 0;
    for await (const entry of (await navigator.storage.getDirectory()).values()) {
      if (entry.kind === "file" && entry.name.length > 90) bytes += (await entry.getFile()).size;
    }
    return bytes;
  });
  expect(storedBytes, "two files with their hashes, and no space for the others").toBe(8 + 2 * 32);

  await page.reload();
  await pick(page, "trip", "trip/b 3");
  await expect(card(page, "Downloads", "trip")).toContainText("Finished · 3 B");
  expect(texts(await savedFiles(page, "trip"))).toEqual({ "trip/a": "one", "trip/b": "two", "trip/c": "three" });
});

test("a tab accepts offers, follows a new version, and fetches only what changed", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await guestTab(world, ann);
  await page.getByText("Transfer settings").click();
  await page.getByLabel("Download without asking from").selectOption({ label: "ann/laptop" });
  await button(page, "Accept its files").click();
  await expect(button(page, "Stop accepting")).toBeVisible();

  // The limit keeps the first version from finishing.
  await ann.run("limit", "--up", "100kB");
  const work = writeFolder(join(ann.folder, "work"), { notes: "first" });
  const big = await generate(join(work, "big"), 8);
  await ann.run("send", work);
  const download = card(page, "Downloads", "work");
  await expect(download).toContainText("Downloading");
  await button(page, "Stop accepting").click();
  await expect(button(page, "Stop accepting")).toBeHidden();
  await page.reload();
  await ann.run("send", writeFolder(work, { notes: "second" }));
  await ann.run("limit", "--up", "off");
  await expect(download).toHaveText([/Finished/]);
  expect(readFileSync((await savedFiles(page, "work"))["work/notes"], "utf8")).toBe("second");

  await ann.run("send", writeFolder(work, { notes: "third" }));
  await expect(button(page, "Download work")).toHaveCount(1);
  await expect(card(page, "Shared files", "work")).toHaveCount(1);
  await expect(card(page, "Shared files", "work")).not.toContainText("In your downloads");
  await button(page, "Download work").click();
  await expect(card(page, "Shared files", "work")).toContainText("In your downloads");
  await expect(download).toHaveText([/Finished/, /Finished/]);
  const saved = await savedFiles(page, "work");
  expect([readFileSync(saved["work/notes"], "utf8"), await digest(saved["work/big"])]).toEqual([
    "third",
    await digest(big),
  ]);
  expect(await sentBytes(ann)).toBeLessThan(MIB);
});

for (const inTab of [false, true]) {
  test(`a folder is shared with exclusions and times ${inTab ? "from a tab" : "through the daemon"}`, async ({
    world,
  }) => {
    await serve(world);
    const [ann, ben] = await world.pool(...(inTab ? ["ann"] : ["ann", "ben"]));
    const page = inTab ? await guestTab(world, ann) : await world.pageOf(ben);
    await section(page, "Files");
    await page.getByText("Transfer settings").click();
    await page.getByLabel("Leave out of shared folders").fill("*.mp4\n[oops");
    await button(page, "Set exclusions").click();
    await expect(page.getByRole("alert").filter({ hasText: "without a ]" })).toContainText("ine 2");
    await page.getByLabel("Leave out of shared folders").fill("*.mp4\n!keep.tmp");
    await page.getByLabel("Obey .gitignore").check();
    await button(page, "Set exclusions").click();

    const names = ["a.txt", "a.mp4", "a.log", "keep.log", "x.tmp", "keep.tmp", "img_1.jpg", "img_x.jpg", "top", "end "];
    const paths = ["", "src/", "build/", "docs/deep/", ".git/"].flatMap((folder) => names.map((name) => folder + name));
    const ignore = "\ufeff*.log \r\n# a.txt\r\n !keep.log\r\nimg_[!a-z].j?g\r\n/top\r\ndocs/**/a*\r\nend\\ \r\n";
    const project = writeFolder(join(world.folder, "project"), {
      ...Object.fromEntries(paths.map((path) => [path, path])),
      ".rockpoolignore": Buffer.from(ignore, "utf16le"),
      ".gitignore": "build/\n*.tmp\nB\u00fcro/\n",
      "Bu\u0308ro/private": "private",
      "src/.gitignore": "!a.log\n",
    });
    utimesSync(join(project, "a.txt"), 1_500_000_000, 1_500_000_000);
    // The browser lists a picked folder whole, whereas the page walks a dropped one.
    if (inTab) await page.getByLabel("Share a folder").setInputFiles(project);
    else await drop(page, project);
    const id = String(await ann.daemon?.says(/"event":"offer","id":"(\w+)"/));
    await ann.run("get", id, "--to", ann.folder);
    expect(statSync(join(ann.folder, "project/a.txt")).mtimeMs).toBe(1_500_000_000_000);

    // The command is the reference for what the patterns mean.
    const own = await ann.run("send", project, "--gitignore", "--exclude", "*.mp4", "--exclude", "!keep.tmp");
    const list = async (offer: string) =>
      JSON.stringify(await ann.run("offers", offer, "--files")).match(/"path":"[^"]+"/g);
    const shared = await list(id);
    expect(shared).toEqual(await list((own as { id: string }).id));
    expect(shared).toHaveLength(17);
  });
}
