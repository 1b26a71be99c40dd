// Input outlives errors, the page, the browser and the program, and is sent once.

import { existsSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { Page, Request } from "@playwright/test";
import type { Native } from "./programs";
import { agree, button, isIn, own, press, visitAsGuest } from "./steps";
import { guestLink, serve } from "./tabs";
import { type World, expect, inspect, message, say, test } from "./world";

const box = (page: Page) => page.getByRole("textbox", { name: "Message", exact: true });
const unsent = (page: Page) => page.getByRole("group", { name: /^Not sent:/ });
const photo = (content: string) => ({ name: "image.jpg", mimeType: "image/jpeg", buffer: Buffer.from(content) });
const folderOf = (device: Native) => join(device.folder, ".rockpool/web.unsent");
const storedFiles = (device: Native) => readdirSync(folderOf(device), { recursive: true, encoding: "utf8" });
/** Waits until the device's storage has all that the page has written. */
const isStored = (page: Page) =>
  expect.poll(() => page.evaluate(() => Object.keys(localStorage).join())).not.toContain("rockpool.unsent/");

async function anotherWindow(world: World, page: Page) {
  const other = world.watch(await page.context().newPage());
  await other.goto(page.url());
  return other;
}

/** The outbox keeps the order, so a second copy would come before a later message. */
async function isSentOnce(page: Page, text: string) {
  const later = `later ${Date.now()}`;
  await expect(message(page, text).first()).toBeVisible();
  await say(page, later);
  await expect(message(page, later)).toBeVisible();
  await expect(page.getByText(text)).toHaveCount(1);
}

/** From the next request with this text on, the page hears nothing. Returns once it was made. */
async function sayUnanswered(page: Page, text: string, reachesDevice: boolean) {
  await page.evaluate(
    ({ text, reachesDevice }) => {
      for (const [prototype, name] of [
        [WebSocket.prototype, "send"],
        [Worker.prototype, "postMessage"],
      ] as const) {
        const send = Reflect.get(prototype, name) as (...values: unknown[]) => void;
        Reflect.set(prototype, name, function (this: Worker, ...values: unknown[]) {
          const isIt = JSON.stringify(values[0]).includes(text);
          if (isIt) [this.onmessage, document.body.dataset.asked] = [null, "yes"];
          if (!isIt || reachesDevice) send.apply(this, values);
        });
      }
    },
    { text, reachesDevice },
  );
  await say(page, text);
  await page.locator("[data-asked]").waitFor();
}

async function attachPhotos(page: Page) {
  await page.getByLabel("Share files").setInputFiles([photo("first"), photo("second")]);
  await page.getByLabel("Caption").fill("Low tide");
}

async function sharePhotos(world: World, page: Page, receiver: Native) {
  await press(unsent(page).filter({ hasText: "Low tide" }), "Continue");
  await expect(page.getByLabel("Caption")).toHaveValue("Low tide");
  await press(page.getByRole("dialog"), "Share");
  const to = join(world.folder, "received");
  await receiver.run("get", await receiver.daemon!.says(/"id":"(\w+)","name":"2 items".*Low tide/), "--to", to);
  const names = readdirSync(to, { recursive: true, encoding: "utf8" }).filter((it) => it.endsWith(".jpg"));
  expect(names.map((it) => readFileSync(join(to, it), "utf8")).sort()).toEqual(["first", "second"]);
}

test("input returns on another port after a crash, and goes at logout", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const web = ann.start("web", "--port", "0", "--no-browser");
  const first = await world.visit(await web.says(/"url":"([^"]+)"/));
  await first.route("**/files/drops", (route) => route.abort());
  await attachPhotos(first);
  await press(first.getByRole("dialog"), "Share");
  await expect(unsent(first).getByRole("alert")).toContainText("Nothing is shared");
  await inspect(first, "unsent");

  await sayUnanswered(first, "Never arrived", false);
  await say(first, "Waited behind it");
  await press(first, "Whisper");
  await first.getByRole("menuitem", { name: "Bob" }).click();
  await box(first).fill("Half a secret");
  await press(first, "Record a voice note");
  await expect.poll(() => storedFiles(ann).some((it) => it.endsWith("/1"))).toBe(true);
  await Promise.all([web.kill(), ann.daemon!.kill()]);
  await first.close();

  const page = await world.pageOf(ann);
  await expect(box(page)).toHaveValue("Half a secret");
  await expect(box(page)).toHaveAccessibleDescription(/Whispering to bob/);
  await bob.daemon!.says(/Never arrived[^]*Waited behind it/);
  await sharePhotos(world, page, bob);
  await press(unsent(page), "Continue");
  await expect(page.getByLabel("Your recording")).toHaveJSProperty("readyState", 4);
  await press(page.getByRole("dialog"), "Share");
  await bob.daemon!.says(/"name":"Voice note.*"whispered_to":"bob"/);
  await isSentOnce(page, "Never arrived");
  await expect.poll(() => storedFiles(ann).filter((it) => it.includes("files-"))).toEqual([]);

  await press(page, "Record a voice note");
  await expect(page.getByRole("timer")).not.toHaveText(/0:00/);
  await page.keyboard.press("Escape");
  await expect(unsent(page)).toContainText("Voice note");
  await own(page, "Account");
  await press(page, "Log out");
  await agree(page, "Log out");
  await expect.poll(() => existsSync(folderOf(ann))).toBe(false);
});

test("two windows lose no draft and send nothing twice", async ({ world }) => {
  const [ann] = await world.pool("ann");
  const first = await world.pageOf(ann);
  await isIn(first);
  const second = await anotherWindow(world, first);
  await isIn(second);
  await sayUnanswered(first, "Answer lost", true);
  await isSentOnce(second, "Answer lost");
  await box(first).fill("One draft");
  await box(second).fill("Another");
  await first.reload();
  await expect(box(first)).toHaveValue(/^(One draft\nAnother|Another\nOne draft)$/);
  await box(first).press("Enter");
  await expect(box(second)).toHaveValue("");

  // The page goes while its message, or else its attempt, is only in the journal.
  for (const [text, stalled] of [
    ["Just written", "letter-"],
    ["Nearly sent", "attempt"],
  ]) {
    const closing = await anotherWindow(world, first);
    await isIn(closing);
    await closing.evaluate(
      ([text, stalled]) => {
        const real = fetch;
        window.fetch = (url, init) => {
          const body = typeof init?.body === "string" ? init.body : "";
          if (!body.includes(text) || !body.includes(stalled)) return real(url, init);
          return new Promise(() => (document.body.dataset.stalled = "yes"));
        };
      },
      [text, stalled],
    );
    await say(closing, text);
    await closing.locator("[data-stalled]").waitFor();
    await Promise.all([closing.reload(), second.reload()]);
    await isSentOnce(second, text);
    await closing.close();
  }

  await test.step("failing storage warns, and holds nothing back", async () => {
    await first.route("**/unsent/*", (route) => route.abort());
    await say(first, "Disk full");
    await expect(first.getByText("could not be stored")).toBeVisible();
    await isSentOnce(first, "Disk full");
  });

  await test.step("a draft is stored once the storage works again", async () => {
    const hasDraft = (request: Request) => !!request.postData()?.includes("Room again");
    await Promise.all([first.waitForEvent("requestfailed", hasDraft), box(first).fill("Room again")]);
    await Promise.all([first.waitForEvent("requestfinished", hasDraft), first.unroute("**/unsent/*")]);
  });
});

test("a tab keeps its input, and removes it at logout @firefox", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  let page = await world.visit(await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  async function restart() {
    const next = await anotherWindow(world, page);
    await page.close();
    await isIn((page = next));
  }
  // Gus has the pool's key once he can read.
  await ann.run("say", "Welcome");
  await expect(message(page, "Welcome")).toBeVisible();
  await attachPhotos(page);
  await press(page.getByRole("dialog"), "Close");
  await sayUnanswered(page, "Never arrived", false);
  await box(page).fill("Half a thought");
  await restart();
  await expect(box(page)).toHaveValue("Half a thought");
  await isSentOnce(page, "Never arrived");
  await sharePhotos(world, page, ann);

  await box(page).fill("Not for the next user");
  await own(page, "Account");
  await press(page, "Log out");
  await agree(page, "Log out");
  await expect
    .poll(() => page.evaluate(async () => (await indexedDB.databases()).map((it) => it.name)))
    .not.toContain("rockpool-unsent");
  await isStored(page);
});

test("a first message written while the node is down outlives the tab, and so do shares", async ({ world }) => {
  const url = await serve(world);
  const [ann] = await world.pool("ann");
  const first = await world.visit(await guestLink(world, ann));
  await visitAsGuest(first, "Gus");
  await ann.run("say", "Welcome");
  await expect(message(first, "Welcome")).toBeVisible();
  await first.evaluate(async () => void (await navigator.serviceWorker.ready));
  await Promise.all([world.node().kill(), ann.daemon!.kill()]);
  await first.reload();
  await say(first, "Written offline");
  await first.evaluate(async () => {
    for (const text of ["First share", "Second share"])
      await fetch("/share", { method: "POST", body: new URLSearchParams({ text }) });
  });
  const page = world.watch(await first.context().newPage());
  await first.close();
  await page.goto(url);
  const text = page.getByRole("dialog").getByLabel("Text");
  await expect(text).toHaveValue("First share");
  await text.fill("Changed share");
  await page.keyboard.press("Escape");
  await expect(text).toHaveValue("Second share");
  await press(page.getByRole("dialog"), "Discard");
  await expect(text).toBeHidden();
  await page.reload();
  await press(page, "Send to everybody");
  await expect(button(page, "Send to everybody")).toBeHidden();
  for (const sent of ["Written offline", "Changed share"]) await isSentOnce(page, sent);
});
