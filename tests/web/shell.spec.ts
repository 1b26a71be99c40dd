// The frame of the page, and all around the conversation: first steps, account, people, settings.

import { readFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { ApiError, type Remedy } from "../../peer/page/api";
import { sentence } from "../../peer/page/ui/sentence";
import * as steps from "./steps";
import { agree, button, isIn, own, press, submit } from "./steps";
import { PASSWORD, expect, inspect, message, say, section, shot, test } from "./world";

const heading = (page: Page, name: string) => page.getByRole("heading", { name });
const dialog = (page: Page) => page.getByRole("dialog");
const row = (page: Page, panel: string, words: string) =>
  page.getByRole("region", { name: panel }).getByRole("listitem").filter({ hasText: words });

test("a newcomer gets to a first message, and a guest joins by name and stays @firefox-long", async ({ world }) => {
  const ann = await world.pageOf(world.device("ann"));
  await steps.chooseCluster(ann, "rockpool://");
  await expect(ann.getByRole("alert")).toBeVisible();
  await shot(ann, "cluster");
  await steps.chooseCluster(ann, await world.node().address());
  await expect(ann.getByLabel("Login name")).toBeFocused();
  await submit(ann, { "Login name": "ann lee", Password: PASSWORD }, "Create account");
  await expect(ann.getByRole("alert")).toContainText("space");
  await inspect(ann, "sign-up");
  await steps.signUp(ann, "ann", () => inspect(ann, "recovery-key"));
  await expect(ann.getByLabel("Pool name")).toBeFocused();
  await inspect(ann, "first-pool");
  await steps.createPool(ann);
  await say(ann, "first words");
  await expect(message(ann, "first words")).toBeVisible();
  const invite = await steps.invite(ann, { guests: true, meanwhile: () => inspect(ann, "invite") });

  const gus = await world.pageOf(world.device("gus"));
  await steps.chooseCluster(gus, invite);
  await submit(gus, { "Your name": "G".repeat(51) }, "Join");
  await expect(gus.getByRole("alert")).toContainText("50");
  await shot(gus, "invited");
  await gus.reload();
  await steps.visitAsGuest(gus, "Gus");
  await expect(message(gus, "first words")).toBeVisible();

  await section(ann, "People");
  await expect(row(ann, "Members", "Gus")).toContainText(/guest.*online/);
  await say(gus, "hello Ann");
  await expect(ann).toHaveTitle("(1) reef · Rockpool");
  await section(ann, "Talk 1 unread");
  await expect(ann).toHaveTitle("reef · Rockpool");
  await shot(ann, "talk");

  await gus.getByRole("link", { name: "Create an account" }).click();
  await submit(gus, { "Login name": "gus", Password: PASSWORD }, "Create account");
  await press(gus, "I have kept it");
  await section(ann, "People");
  await expect(row(ann, "Members", "@gus")).not.toContainText("guest");
});

test("a device is linked, revoked and recovered, and an ended login asks for the password", async ({ world }) => {
  const [ann] = await world.pool("ann");
  const [laptop, phone] = await Promise.all([world.pageOf(ann), world.pageOf(world.device("phone"))]);
  await steps.chooseCluster(phone, await world.node().address());
  await press(phone, "I have an account");
  await submit(phone, { "Login name": "ann", Password: PASSWORD, "Device name": "phone" }, "Log in");
  await expect(heading(phone, "This device needs your key")).toBeFocused();
  await expect(laptop.getByText(/new device, phone.*under Account/)).toBeVisible();
  await steps.link(phone, laptop, "phone", () => inspect(phone, "link"));
  await isIn(phone);

  await submit(laptop, { "Display name": "Ann Lee" }, "Save name");
  await press(row(laptop, "Devices", "phone"), "Rename");
  await submit(laptop, { "Device name": "lost phone" }, "Save");
  await expect(button(row(laptop, "Devices", "lost phone"), "Rename")).toBeFocused();
  expect((await ann.run("whoami")).display_name).toBe("Ann Lee");
  await inspect(laptop, "account");
  await press(laptop, "Change password");
  await submit(laptop, { "Current password": PASSWORD, "New password": "high tide at one" }, "Change it");
  await press(laptop, "Make a new key");
  await submit(laptop, { Password: "high tide at one" }, "Make it");
  const key = await steps.shown(laptop, "Recovery key");
  const [file] = await Promise.all([laptop.waitForEvent("download"), dialog(laptop).getByRole("link").click()]);
  expect(readFileSync(await file.path(), "utf8")).toContain(key);
  await press(laptop, "I have kept it");

  await press(row(laptop, "Devices", "lost phone"), "Revoke");
  await agree(laptop, "Revoke");
  await expect(heading(phone, "This device was revoked")).toBeVisible();
  await shot(phone, "revoked");
  const tablet = await world.pageOf(world.device("tablet"));
  await steps.chooseCluster(tablet, await world.node().address());
  await press(tablet, "I have an account");
  await press(tablet, "Use my recovery key");
  await submit(tablet, { "Recovery key": key, "New password": PASSWORD }, "Recover account");
  await isIn(tablet);

  await expect(heading(laptop, "Welcome back")).toBeVisible();
  await submit(laptop, { "Login name": "ann", Password: PASSWORD }, "Log in");
  await press(laptop, "Log out");
  await agree(laptop, "Log out");
  await expect(heading(laptop, "Welcome back")).toBeVisible();
});

test("an owner looks after a pool, and the page says what is closed, out of reach or gone", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const web = ann.start("web", "--port", "0", "--no-browser");
  const page = await world.visit(await web.says(/"url":"([^"]+)"/));
  await ann.invite();
  await section(page, "People");
  const him = row(page, "Members", "@bob");
  await him.getByRole("button").click();
  await expect(him).toContainText("connected directly");
  await press(him, "Compare words");
  const { own_words } = await bob.run("contact", "verify", "ann");
  await expect(page.getByRole("list", { name: "Words of @bob" }).getByRole("listitem")).toHaveText(
    own_words.split(" "),
  );
  await inspect(page, "words");
  await press(page, "They are the same");
  await press(him, "Change role");
  await press(page, "Change it");
  await expect(him).toContainText(/admin\s*verified/);
  await press(him, "Report");
  await press(page, "Send report");
  await expect(row(page, "Reports", "bob/laptop")).toContainText("1 of 3");
  await inspect(page, "people");
  await press(row(page, "Reports", "bob/laptop"), "Dismiss");
  await agree(page, "Close them");
  await expect(row(page, "Reports", "No device")).toBeVisible();
  await press(page, "End");
  await expect(row(page, "Open invites", "None")).toBeVisible();
  await press(him, "Propose a ban");
  await agree(page, "Propose");
  await bob.daemon!.says(/"ban"/);

  await section(page, "Settings");
  await page.getByLabel("Who may invite").selectOption("owner");
  await page.getByLabel("How long").selectOption("30 days");
  await press(page, "Save settings");
  await agree(page, "Erase them");
  await expect(page.getByText("The settings are saved")).toBeVisible();
  expect(await bob.run("pool", "settings", "reef")).toMatchObject({ inviters: "owner", keep_seconds: 30 * 86_400 });
  await inspect(page, "settings");
  await section(page, "People");
  await him.getByRole("button").click();
  await press(him, "Remove");
  await agree(page, "Remove");
  await bob.daemon!.says(/"event":"closed"/);
  await expect(him).toHaveCount(0);

  await bob.run("pool", "create", "lagoon");
  const code = (await bob.invite("lagoon")).split("/invite/")[1];
  await page.evaluate((code) => (location.hash = `/invite/${code}`), code);
  await expect(heading(page, "You are invited")).toBeVisible();
  expect(page.url()).not.toContain(code);
  await press(page, "Join");
  await isIn(page, "lagoon");
  await section(page, "Settings");
  await press(page, "Leave pool");
  await agree(page, "Leave");
  await expect(page.getByText("You no longer belong")).toBeVisible();

  await page.setViewportSize({ width: 360, height: 700 });
  await press(page, "Menu");
  await expect(button(page, "Close the menu")).toBeFocused();
  await page.keyboard.press("Escape");
  await expect(button(page, "Menu")).toBeFocused();
  await press(page, "Menu");
  await press(page, "Theme: auto");
  // The toasts take more room in the middle of this click.
  await page.evaluate(() => {
    const grow = () => document.querySelector<HTMLElement>(".shell-toasts")!.style.setProperty("padding-top", "60px");
    document.querySelector<HTMLElement>(".shell-toasts")!.togglePopover(true);
    addEventListener("pointerdown", grow, { once: true });
  });
  await button(page, "Theme: light").click({ delay: 300 });
  await expect(button(page, "Theme: dark")).toBeVisible();
  await shot(page, "drawer");
  await press(page, "reef");
  await isIn(page);
  await page.setViewportSize({ width: 1200, height: 760 });
  await ann.run("close");
  await press(page, "Open it again");
  await isIn(page);
  await own(page, "Connection check");
  await expect(row(page, "Device and network", "Hashing")).toBeVisible();
  await inspect(page, "doctor");

  await section(page, "Talk");
  await world.node().kill();
  await page.reload();
  await expect(page.getByText("The server can't be reached.", { exact: true })).toBeVisible();
  await expect(page.locator("html")).toHaveAttribute("data-theme", "dark");
  await shot(page, "out-of-reach");
  await web.kill();
  await expect(heading(page, "Rockpool has stopped")).toBeVisible();
  await press(page, "Try again");
  await expect(heading(page, "Rockpool could not start")).toBeVisible();
});

test("the page words a remedy itself, and drops the terminal's advice", () => {
  const message = "it failed. Run: rockpool login ann";
  const shown = (kind: string) =>
    sentence(ApiError.from({ code: "denied", message, cause: "it failed", remedy: { kind } as Remedy }));
  expect(shown("log_in")).toBe("It failed. Log in again.");
  expect(shown("check_history")).toBe("It failed.");
  expect(shown("of_a_later_release")).toBe("It failed.");
  expect(sentence(ApiError.from({ code: "invalid", message: "no remedy is known" }))).toBe("No remedy is known.");
});
