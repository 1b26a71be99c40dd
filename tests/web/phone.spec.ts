// The tab as an app on a phone: installing, starting offline, updates, shares, notifications and the layout.

import { createHash } from "node:crypto";
import { cpSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { PHONE, bottomBar, isCached, launchPhone, more, notifications, openPage, sayByTouch, setFocus } from "./phones";
import { freePort } from "./ports";
import { Node } from "./programs";
import { askToLink, button, createPool, isIn, press, signUp, visitAsGuest } from "./steps";
import { digest, generate, guestLink, serve, share } from "./tabs";
import { PASSWORD, expect, inspect, message, openSection, shot, test } from "./world";

const BUILT_TAB = join(process.env.ROCKPOOL_PAGES_DIR ?? ".build/pages", "tab");

const heading = (page: Page, name: string) => page.getByRole("heading", { name });
const card = (page: Page, name: string) => page.getByRole("group", { name, exact: true });

test("the app installs, starts offline with its history, and delivers what was written there @full-chromium", async ({
  world,
}) => {
  const ports = ["--grpc", `127.0.0.1:${await freePort()}`, "--web", `127.0.0.1:${await freePort()}`];
  world.node(...ports);
  const url = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("say", "said before");
  let phone = await launchPhone(world);
  let page = await openPage(world, phone, url);
  await bob.run("device", "confirm", "--yes", await askToLink(page));
  await expect(message(page, "said before")).toBeVisible();
  await isCached(page);
  await expect(page.getByText("after seven days")).toBeVisible();
  await inspect(page, "storage-warning");
  await press(page, "Understood");

  const devtools = await phone.newCDPSession(page);
  expect((await devtools.send("Page.getInstallabilityErrors")).installabilityErrors).toEqual([]);
  await devtools.send("PWA.install", { manifestId: url });
  await devtools.send("PWA.getOsAppState", { manifestId: url });
  await devtools.send("Network.clearBrowserCache");
  await phone.close();

  await Promise.all([ann.run("close"), bob.run("close")]);
  await world.node().kill();
  phone = await launchPhone(world);
  page = await openPage(world, phone, url);
  await expect(message(page, "said before")).toBeVisible();
  await sayByTouch(page, "written offline");
  await expect(message(page, "written offline")).toBeVisible();
  await page.reload();
  await expect(message(page, "written offline")).toBeVisible();
  await expect(page.getByText("The server can't be reached.", { exact: true })).toBeVisible();
  await inspect(page, "offline");

  await new Node(world.node().data, ports).address();
  await ann.open();
  await ann.daemon!.says(/written offline/, 180_000);
});

/** Turns the built tab in `folder` into another build, whose script sets `window.build`. Returns that script's path. */
function rebuild(folder: string, build: string) {
  const read = (name: string) => readFileSync(join(folder, name), "utf8");
  const sha256 = (text: string) => createHash("sha256").update(text).digest("base64");
  const oldName = read("index.html").match(/index-[\w-]+\.js/)![0];
  const [newName, oldScript, oldPage] = [`index-${build}.js`, read(oldName), read("index.html")];
  const [script, page] = [`${oldScript};window.build="${build}"`, oldPage.replace(oldName, newName)];
  const worker = read("service-worker.js")
    .replace(oldName, newName)
    .replace(sha256(oldScript), sha256(script))
    .replace(sha256(oldPage), sha256(page))
    .replace(/\bid:"\w+"/, `id:"${build}"`);
  for (const name of readdirSync(folder))
    if (name.startsWith(oldName) || name.startsWith("service-worker")) rmSync(join(folder, name));
  for (const [name, text] of Object.entries({ [newName]: script, "index.html": page, "service-worker.js": worker }))
    writeFileSync(join(folder, name), text);
  return join(folder, newName);
}

test("an old cached build works with a new node, and updates only to a whole build", async ({ world }) => {
  const folder = join(world.folder, "pages/tab");
  cpSync(BUILT_TAB, folder, { recursive: true });
  rebuild(folder, "first");
  const env = { ROCKPOOL_PAGES_DIR: join(folder, "..") };
  const node = new Node(join(world.folder, "node"), ["--web", "127.0.0.1:0"], env);
  const phone = await launchPhone(world);
  const page = await openPage(world, phone, await node.says(/for browsers +(\S+)\s/));
  await signUp(page, "ann", async () => {
    await expect(page.getByText("after seven days")).toBeVisible();
    await inspect(page, "recovery-key");
  });
  await createPool(page);
  await sayByTouch(page, "in the first build");
  await isCached(page);
  const build = () => page.evaluate(() => (window as { build?: string }).build).catch(() => "reloading");
  const install = () =>
    page.evaluate(async () => {
      const registration = await navigator.serviceWorker.ready;
      await registration.update();
      const worker = registration.installing;
      if (worker) await new Promise((changed) => worker.addEventListener("statechange", changed));
      return !!registration.waiting;
    });

  // One file is of another build than its service worker expects.
  writeFileSync(rebuild(folder, "mixed"), ";", { flag: "a" });
  expect(await install()).toBe(false);
  await page.reload();
  await expect(message(page, "in the first build")).toBeVisible();
  expect(await build()).toBe("first");

  cpSync(BUILT_TAB, folder, { recursive: true });
  rebuild(folder, "second");
  await expect.poll(install).toBe(true);
  await expect(page.getByText("A new version is ready.")).toBeVisible();
  expect(await build()).toBe("first");
  await inspect(page, "update");

  // The switch needs neither the node nor the end of the old worker, which an unanswered request keeps busy.
  const isBusy = new Promise((resolve) => void phone.route("**/never-answered.js", resolve));
  const other = await openPage(world, phone, new URL("/cluster.json", page.url()).href);
  await other.evaluate(() => void fetch("/never-answered.js").catch(() => {}));
  await isBusy;
  await node.kill();
  await page.bringToFront();
  await press(page, "Reload");
  await expect.poll(build).toBe("second");
  await expect(message(page, "in the first build")).toBeVisible();
  expect(await page.evaluate(() => caches.keys())).toEqual(["rockpool-build-second"]);
  await expect(page.getByText("A new version is ready.")).toBeHidden();
});

test("the first form works while the WebAssembly loads", async ({ world }) => {
  const page = await world.visit("about:blank", PHONE);
  let release!: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/*.wasm", (route) => released.then(() => route.continue()));
  await page.goto(await serve(world));
  await expect(page.getByRole("progressbar", { name: "Loading the app" })).toBeVisible();
  await page.getByLabel("Login name").fill("ann");
  await page.getByLabel("Password").fill(PASSWORD);
  await inspect(page, "loading");
  // A bar in the flow would move the buttons when it goes, and a tap at that moment would miss.
  await expect(page.getByRole("progressbar")).toHaveCSS("position", "fixed");
  await press(page, "Create account");
  release();
  await expect(heading(page, "Keep your recovery key")).toBeVisible();
});

test("a phone has a bottom bar, Back closes what is open, Enter makes a line, and shares ask first", async ({
  world,
}) => {
  const url = await serve(world);
  const [ann] = await world.pool("ann");
  const phone = await launchPhone(world);
  const page = await openPage(world, phone, await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  await page.getByRole("textbox", { name: "Message" }).pressSequentially("one\ntwo");
  await press(page, "Send");
  await ann.daemon!.says(/"text":"one\\ntwo"/);

  await test.step("Back", async () => {
    const where = page.getByRole("heading", { level: 1 });
    const back = () => page.evaluate(() => history.back());
    await ann.run("send", await generate(join(world.folder, "tide.bin"), 1));
    await openSection(bottomBar(page).getByRole("link", { name: "Files" }));
    await press(page, "More");
    await inspect(page, "drawer");
    await back();
    await expect(page.locator("#sidebar")).toBeHidden();
    await press(page, "Contents of tide.bin");
    await page.getByRole("dialog").waitFor();
    await back();
    await expect(page.getByRole("dialog")).toBeHidden();
    await expect(where).toContainText("Files");
    // A drawer that was closed by its button costs no second Back.
    await press(page, "More");
    await press(page, "Close the menu");
    await back();
    await expect(where).toContainText("Talk");
  });

  await test.step("a download is in its offer's card, and a toast covers nothing", async () => {
    await openSection(bottomBar(page).getByRole("link", { name: "Files" }));
    await press(page, "Download tide.bin");
    await expect(card(page, "tide.bin")).toContainText("Finished");
    const gaps = () =>
      page.evaluate(() => {
        const [section, toast, bar] = [".shell-section:not([hidden])", ".shell-toast", ".shell-bar"].map((it) =>
          document.querySelector(it)?.getBoundingClientRect(),
        );
        return toast && Math.min(toast.top - section!.bottom, bar!.top - toast.bottom);
      });
    await expect.poll(gaps).toBeGreaterThanOrEqual(0);
    await inspect(page, "download");
  });

  await test.step("a share from another app", async () => {
    await isCached(page);
    const other = await openPage(world, phone, "about:blank");
    await other.setContent(`<form method=post enctype=multipart/form-data action=${url}share>
      <input name=title value=Tides><input name=text value="Tides <b>today</b>"><input name=files type=file multiple>
      <button>Share</button></form>`);
    const photo = (content: string) => ({ name: "a.txt", mimeType: "text/plain", buffer: Buffer.from(content) });
    await other.locator("[type=file]").setInputFiles([photo("first"), photo("second")]);
    await press(other, "Share");
    const dialog = page.getByRole("dialog", { name: "Share with a pool" });
    await expect(dialog.getByLabel("Text")).toHaveValue("Tides <b>today</b>");
    await page.bringToFront();
    await inspect(page, "share");
    expect(ann.daemon!.said).not.toContain("Tides");
    await press(dialog, "Send to everybody");
    await ann.daemon!.says(/Tides <b>today/);
    // Not ann's own folder: Node.js 18 cannot list a tree that has a socket.
    const shared = join(world.folder, "shared");
    await ann.run("get", await ann.daemon!.says(/"id":"(\w+)","name":"2 items"/), "--to", shared);
    const saved = readdirSync(shared, { recursive: true, encoding: "utf8" }).find((it) => it.endsWith("a (2).txt"));
    expect(readFileSync(join(shared, saved!), "utf8")).toBe("second");
    await expect.poll(() => page.evaluate(() => caches.has("rockpool-share"))).toBe(false);
  });
});

test("a second tab hands over its invite, takes over on request, and waits for the lock", async ({ world }) => {
  const url = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const first = await world.visit(url);
  await bob.run("device", "confirm", "--yes", await askToLink(first));
  await isIn(first);
  await ann.run("pool", "create", "lagoon");
  const code = (await ann.invite("lagoon")).split("/invite/")[1];
  const second = await openPage(world, first.context(), `${url}#/invite/${code}`);
  await expect(heading(first, "You are invited")).toBeVisible();
  await expect(second.getByText("Your invite is waiting in that tab.")).toBeVisible();
  await inspect(second, "other-tab");

  await press(second, "Use here");
  await expect(heading(first, "Rockpool is open in another tab")).toBeVisible();
  await press(second, "Join");
  await isIn(second, "lagoon");
  await press(first, "Use here");
  await isIn(first, "");

  const third = await openPage(world, first.context(), url);
  await button(third, "Use here").waitFor();
  await first.close();
  await isIn(third, "");
});

test("mentions, whispers and pushes notify, as plain text @full-chromium", async ({ world }) => {
  const url = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  await bob.run("close");
  const phone = await launchPhone(world);
  await phone.grantPermissions(["notifications"]);
  await phone.addInitScript(() => {
    navigator.setAppBadge = async (count) => void (document.documentElement.dataset.badge = `${count}`);
    // Takes turns with `notifications`: listing them while one is being shown can make Chromium drop it.
    const show = Reflect.get(ServiceWorkerRegistration.prototype, "showNotification");
    ServiceWorkerRegistration.prototype.showNotification = async function (...values) {
      await navigator.locks.request("notifications", () => show.apply(this, values));
    };
  });
  const page = await openPage(world, phone, url);
  await bob.run("device", "confirm", "--yes", await askToLink(page));
  await isIn(page);
  await isCached(page);
  const shown = () => notifications(page);
  const badge = (count: number) => expect(page.locator("html")).toHaveAttribute("data-badge", `${count}`);

  await setFocus(page, false);
  await ann.run("say", "nothing special");
  await ann.run("say", "@bob <b>look</b> \u202ehere");
  await expect.poll(shown).toEqual([["Ann mentioned you in reef", expect.stringMatching(/^@bob <b>look<\/b> +here$/)]]);
  const whisper = await ann.run("whisper", "bob", "a **secret**: ||the butler||");
  await expect.poll(shown).toEqual([["Ann whispered to you in reef", "a secret: (spoiler)\n+1 more"]]);
  await badge(2);
  await ann.run("retract", whisper.id);
  await expect.poll(async () => (await shown())[0]?.[0]).toBe("Ann mentioned you in reef");
  await setFocus(page, true);
  await expect.poll(shown).toEqual([]);
  await badge(0);
  await setFocus(page, false);
  writeFileSync(join(ann.folder, "pier.txt"), "planks");
  await ann.run("send", join(ann.folder, "pier.txt"), "--caption", "@bob the pier");
  await expect.poll(shown).toEqual([["Ann mentioned you in reef", "@bob the pier"]]);
  await setFocus(page, true);
  await expect.poll(shown).toEqual([]);

  await more(page, "Preferences");
  await page.getByLabel("Notify me of").selectOption("Every message");
  await page.getByLabel("Show names and text").uncheck();
  await inspect(page, "preferences");
  await page.setViewportSize({ width: 1200, height: 760 });
  await shot(page, "preferences-wide");
  await setFocus(page, false);
  await ann.run("say", "anything");
  await expect.poll(shown).toEqual([["Rockpool", "You have new messages."]]);
  await page.evaluate(() => (location.hash = "/talk"));
  await setFocus(page, true);
  await expect.poll(shown).toEqual([]);

  await page.evaluate(() => Object.assign(window, { rockpoolDesktop: {} }));
  await setFocus(page, false);
  await ann.run("say", "for the desktop app's shell");
  await badge(1);
  expect(await shown()).toEqual([]);

  const devtools = await phone.newCDPSession(page);
  const registrationId = new Promise<string>((resolve) =>
    devtools.on(
      "ServiceWorker.workerRegistrationUpdated",
      ({ registrations: [it] }) => it && resolve(it.registrationId),
    ),
  );
  await devtools.send("ServiceWorker.enable");
  const push = { origin: url, registrationId: await registrationId, data: "must not be shown" };
  await devtools.send("ServiceWorker.deliverPushMessage", push);
  await expect.poll(shown).toEqual([["Rockpool", "You have new messages."]]);
});

test("a tab's offers outlive a reload, cards stay, and holders serve for an absent tab", async ({ world }) => {
  await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await openPage(world, await launchPhone(world), await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  const small = await generate(join(world.folder, "small.bin"), 65);
  const wanted = await digest(small);
  const offer = await share(page, small, ann);
  const lost = await share(page, await generate(join(world.folder, "lost.bin"), 1), ann);
  await bob.daemon!.says(/lost\.bin/);
  await bob.run("get", lost, "--to", bob.folder);
  await share(page, await generate(join(world.folder, "brief.bin"), 1), ann);
  await page.evaluate(async (id) => {
    const folder = await navigator.storage.getDirectory();
    for await (const name of folder.keys()) if (name.endsWith(id)) return folder.removeEntry(name);
  }, lost);
  await expect(card(page, "small.bin")).not.toContainText("until this tab closes");
  rmSync(small);

  await page.reload();
  await press(page, "Download lost.bin");
  await expect(card(page, "lost.bin")).toContainText("Finished");
  await press(page, "Stop sharing brief.bin");
  await press(page.getByRole("dialog"), "Stop sharing");
  const copies = () =>
    page.evaluate(async () => {
      const names = [];
      for await (const name of (await navigator.storage.getDirectory()).keys()) names.push(name);
      return names.flatMap((name) => name.split("-offer-").slice(1));
    });
  await expect.poll(copies).toEqual([offer]);
  await inspect(page, "cards");
  await ann.run("get", offer, "--to", ann.folder);
  expect(await digest(join(ann.folder, "small.bin"))).toBe(wanted);

  await page.close();
  await expect.poll(async () => (await bob.run("status")).present).toHaveLength(2);
  await bob.run("get", offer.slice(0, 12), "--to", bob.folder);
  expect(await digest(join(bob.folder, "small.bin"))).toBe(wanted);
  await expect(card(await world.pageOf(bob), "small.bin")).toContainText("Finished");
});
