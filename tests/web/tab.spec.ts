// A tab alone is a device like any other: wishes 4, 8, 20 and 39.

import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { drop } from "./drop";
import { agree, askToLink, button, createPool, invite, isIn, own, press, submit, visitAsGuest } from "./steps";
import { MIB, Profile, digest, finished, generate, guestLink, save, serve, share, signal, weigh } from "./tabs";
import { PASSWORD, expect, inspect, message, say, section, test } from "./world";

test.describe.configure({ mode: "parallel" });

/** The sizes that the simulated driver and the native one are tried with, too. */
const AWKWARD = readFileSync("peer/core/tests/data/awkward-sizes.txt", "utf8").trim().split("\n");

function awkwardFolder(folder: string) {
  process.umask(0o022);
  mkdirSync(folder);
  for (const size of AWKWARD) writeFileSync(join(folder, `size ${size}`), randomBytes(Number(size)));
  return folder;
}

const digests = (folder: string) =>
  Promise.all(readdirSync(folder).map(async (name) => [name, await digest(join(folder, name))]));

test("a tab and a daemon talk, whisper, and pass on files of every awkward size @firefox", async ({ world }) => {
  await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.visit(await serve(world));
  await bob.run("device", "confirm", "--yes", await askToLink(page, "tab"));
  await isIn(page);
  await say(page, "hello from a tab");
  await ann.daemon!.says(/hello from a tab/);
  await ann.run("whisper", "bob/tab", "for the tab alone");
  await message(page, "for the tab alone").hover();
  await press(message(page, "for the tab alone"), "Reply");
  await say(page, "nobody else knows");
  await ann.daemon!.says(/"text":"nobody else knows".*"whispered_to":"ann/);

  const folder = awkwardFolder(join(world.folder, "awkward"));
  const offer = await ann.run("send", folder);
  await section(page, "Files");
  await press(page, "Download awkward");
  await finished(page, "awkward");
  // From here on the only copy in reach is what the browser has kept.
  await ann.run("close");
  await page.reload();
  await finished(page, "awkward");
  await bob.run("get", offer.id, "--to", bob.folder);
  expect(await digests(join(bob.folder, "awkward"))).toEqual(await digests(folder));
  await press(page, "Delete awkward");
  await agree(page, "Delete");
  await button(page, "Download awkward").waitFor();

  // An offer that nobody else holds is out of reach without its tab, and nobody is alarmed by that.
  await share(page, await generate(join(world.folder, "fleeting.bin"), 1), bob);
  await page.close();
  await bob.daemon!.says(/"event":"withdrawn".*browser tab/);
  expect((await bob.run("offers")).map((it: { name: string }) => it.name)).toEqual(["awkward"]);
  expect(bob.daemon!.said.split("fleeting.bin")[1]).not.toContain('"warning"');
});

// An idle tab has about 100 MiB, so one that held the file would pass the limit. `make web-test MIB=1024` is the long form.
test("a large file goes both ways in little memory, and goes on after the tab is killed @long", async ({ world }) => {
  const mib = Number(process.env.ROCKPOOL_TAB_MIB || 128);
  test.setTimeout((test.info().timeout * mib) / Math.min(mib, 256));
  await serve(world);
  const [ann] = await world.pool("ann");
  const profile = await Profile.launch(world, "profile");
  let page = await profile.visit(ann, "Gus");
  await say(page, "said before the kill");
  const source = await generate(join(world.folder, "down.bin"), mib);
  const [wanted] = await Promise.all([digest(source), ann.run("send", source)]);
  await section(page, "Files");
  const doneMib = () =>
    page
      .getByRole("progressbar", { name: "down.bin" })
      .evaluate((bar: HTMLProgressElement) => bar.value)
      .then((bytes) => bytes / MIB);
  const tabs = await profile.processes("renderer");
  const before = await weigh(page, tabs, async () => {
    await press(page, "Download down.bin");
    await expect.poll(doneMib, { timeout: 0, intervals: [250] }).toBeGreaterThan(mib / 2);
  });
  signal(tabs, "SIGKILL");
  await page.close();

  // With nobody else there, all that it shows is from its own disk.
  await ann.run("close");
  page = await profile.comeBack();
  await expect(message(page, "said before the kill")).toBeVisible();
  await section(page, "Files");
  const kept = await doneMib();
  expect(kept).toBeGreaterThan(mib / 8);
  const after = await weigh(page, await profile.processes("renderer"), async () => {
    await ann.open();
    await finished(page, "down.bin");
  });
  const saved = await save(page, "down.bin");
  expect(await digest(saved)).toBe(wanted);
  [saved, source].forEach((path) => rmSync(path));

  const back = await generate(join(world.folder, "up.bin"), mib);
  const sending = await weigh(page, await profile.processes("renderer"), async () =>
    ann.run("get", await share(page, back, ann), "--to", ann.folder),
  );
  expect(await digest(join(ann.folder, "up.bin"))).toBe(await digest(back));
  console.log(
    `${mib} MiB: ${kept.toFixed(0)} outlived the kill; the tab had ${before} and ${after} MiB receiving, ${sending} sending`,
  );
  expect(Math.max(before, after, sending)).toBeLessThan(208);
});

test("one account in a tab and a daemon has one history, also after a sleep", async ({ world }) => {
  test.setTimeout(test.info().timeout + Number(process.env.ROCKPOOL_SLEEP_MS ?? 0));
  const url = await serve(world);
  const [ann] = await world.pool("ann");
  await ann.run("say", "word 0");
  const profile = await Profile.launch(world, "phone");
  const page = await profile.open(url);
  await ann.run("device", "confirm", "--yes", await askToLink(page));
  await expect(message(page, "word 0")).toBeVisible();
  await say(page, "word 1");
  await ann.daemon!.says(/word 1/);
  const second = await profile.open(url);
  await expect(second.getByRole("heading")).toContainText("open in another tab");
  await second.close();

  const all = await profile.processes();
  signal(all, "SIGSTOP");
  try {
    await ann.daemon!.says(/"event":"left"/);
    for (const number of [2, 3, 4]) await ann.run("say", `word ${number}`);
    await sleep(Number(process.env.ROCKPOOL_SLEEP_MS ?? 0));
  } finally {
    signal(all, "SIGCONT");
  }
  const woke = Date.now();
  const history = (await ann.run("history")).map((it: { text: string }) => new RegExp(it.text));
  await expect(message(page, /word \d/)).toHaveText(history);
  console.log(`caught up ${Date.now() - woke} ms after waking`);
});

test("a folder dropped on a tab has the command line's root; the tab is examined, and erased", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await world.visit(await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  const folder = awkwardFolder(join(world.folder, "nest"));
  mkdirSync(join(folder, "deep/empty"), { recursive: true });
  writeFileSync(join(folder, "deep/zéros"), Buffer.alloc(100_000));
  await section(page, "Files");
  await drop(page, folder);
  const root = await ann.daemon!.says(/"event":"offer","id":"(\w+)"/);
  await ann.run("get", root, "--to", ann.folder);
  await inspect(page, "files");
  expect((await ann.run("send", folder)).id).toBe(root);
  await own(page, "Connection check");
  await expect(page.getByText(/answers in \d+ ms/)).toBeVisible();
  await inspect(page, "doctor");
  await own(page, "Account");
  await press(page, "Erase this browser's data");
  await press(page, "Erase everything here");
  await agree(page, "Erase");
  await page.getByRole("heading", { name: "Create your account" }).waitFor();
});

test("a tab keeps room for words, its offers over a visit to another pool, and nothing of a pool that put it out", async ({
  world,
}) => {
  const url = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  // A private window's files have no quota.
  const page = await (await Profile.launch(world, "profile")).open(url);
  await bob.run("device", "confirm", "--yes", await askToLink(page, "tab"));
  await section(page, "Files");
  const offer = await share(page, await generate(join(world.folder, "mine.bin"), 1), ann);
  await press(page, "Add a pool");
  await createPool(page, "lagoon");
  await page.getByRole("group", { name: "Your pools" }).getByRole("button", { name: "reef" }).click();
  await isIn(page);
  await expect.poll(() => ann.run("offers")).toHaveLength(1);
  await ann.run("get", offer, "--to", ann.folder);

  const browser = await page.context().newCDPSession(page);
  const quota = (mib: number) => browser.send("Storage.overrideQuotaForOrigin", { origin: url, quotaSize: mib * MIB });
  await quota(20);
  await ann.run("send", await generate(join(world.folder, "tight.bin"), 8));
  await section(page, "Files");
  await press(page, "Download tight.bin");
  await expect(page.getByRole("group", { name: "tight.bin" }).last()).toContainText("no more room");
  await quota(100);
  await press(page, "Retry tight.bin");
  await finished(page, "tight.bin");

  const kept = () =>
    page.evaluate(async () => {
      const names = [];
      for await (const name of (await navigator.storage.getDirectory()).keys()) names.push(name);
      return names.filter((name) => !/^(home|log)-/.test(name));
    });
  // The download, and the copy of its own offer.
  expect(await kept()).toHaveLength(2);
  await ann.run("pool", "remove", "reef", "bob", "--yes");
  await expect.poll(kept).toEqual([]);
});

test("a sign-up whose answer is lost is finished by logging in; an invite leads to an account", async ({ world }) => {
  const page = await world.visit(await serve(world));
  await page.context().route("**/SignUp", (route) => route.fetch().then(() => route.abort()), { times: 1 });
  const kim = { "Login name": "kim", Password: PASSWORD };
  await submit(page, kim, "Create account");
  await page.getByRole("alert").filter({ hasText: /./ }).waitFor();
  await page.reload();
  await press(page, "I have an account");
  await submit(page, kim, "Log in");
  await createPool(page);
  await expect(page.getByText("Without a recovery key")).toBeVisible();

  const link = await invite(page);
  await expect((await world.visit(link)).getByText("Then you are in the pool that you were invited to")).toBeVisible();
});

test("a tab draws, shows a picture, broadcasts and listens", async ({ world }) => {
  await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.visit(await serve(world));
  await ann.run("device", "confirm", "--yes", await askToLink(page));
  await section(page, "Board");
  await page.getByText("The board is empty").first().waitFor({ state: "attached" });
  await page.getByRole("application", { name: "Drawing surface" }).focus();
  for (const key of ["Space", "ArrowRight", "ArrowDown", "Space"]) await page.keyboard.press(key);
  await expect.poll(async () => (await bob.run("board", "export")).svg).toContain("<path");

  await page.screenshot({ path: join(world.folder, "board.png") });
  await bob.run("send", join(world.folder, "board.png"));
  await section(page, "Talk");
  await expect(page.getByRole("img", { name: "board.png" })).toHaveJSProperty("naturalWidth", 1200);

  const listener = bob.start("live", "listen");
  await section(page, "Live");
  await press(page, "Camera");
  await press(page, "Go live");
  for (const said of [/"picture":false/, /"picture":true/]) await listener.says(said);
  await press(page, "End broadcast");
  await ann.daemon!.says(/live_ended/);
  ann.start("live", ...Array(100).fill("tests/web/tone.ogg"));
  await press(page, "Tune in");
  await expect.poll(() => page.getByRole("meter").evaluate((it: HTMLMeterElement) => it.value)).toBeGreaterThan(0.7);
});
