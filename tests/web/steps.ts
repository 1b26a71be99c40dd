// What people do on their first minutes with the page, the same before a daemon and in a tab.

import type { Locator, Page } from "@playwright/test";
import { PASSWORD, expect, openSection } from "./world";

export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
export const press = (within: Page | Locator, name: string) => button(within, name).click();
/** Text that is shown to be copied. */
export const shown = (page: Page, name: string) => page.getByRole("status", { name, exact: true }).innerText();
/** Answers the question before something that can't be undone. */
export const agree = (page: Page, deed: string) => press(page.getByRole("dialog", { name: "Are you sure?" }), deed);

/** Fills in fields by their labels, and presses a button. */
export async function submit(within: Page | Locator, fields: Record<string, string>, deed: string) {
  for (const [name, text] of Object.entries(fields))
    await within.getByRole("textbox", { name, exact: true }).fill(text);
  await press(within, deed);
}

/** Goes to Account or Connection check. */
export const own = (page: Page, name: string) =>
  openSection(page.getByRole("navigation", { name: "This device" }).getByRole("link", { name }));

export const isIn = (page: Page, pool = "reef") =>
  expect(page.getByRole("heading", { level: 1 })).toContainText(`${pool} /`);

/** Only a daemon's page asks. An invite does as well as an address. */
export const chooseCluster = (page: Page, address: string) =>
  submit(page, { "Server address or invite": address }, "Continue");

/** `ann` is shown as `Ann`. Answers the recovery key; `meanwhile` runs while that is shown. */
export async function signUp(page: Page, name: string, meanwhile?: () => Promise<unknown>): Promise<string> {
  await page.getByLabel("Display name").fill(name[0].toUpperCase() + name.slice(1));
  await submit(page, { "Login name": name, Password: PASSWORD }, "Create account");
  const key = await shown(page, "Recovery key");
  await meanwhile?.();
  await press(page, "I have kept it");
  return key;
}

/** The first one; for another, press "Add a pool" before. */
export async function createPool(page: Page, name = "reef") {
  await submit(page, { "Pool name": name }, "Create pool");
  await isIn(page, name);
}

/** Answers the link: that for browsers, if the cluster serves them. `guests` opens the pool to those, once. */
export async function invite(page: Page, { guests = false, meanwhile = async () => {} } = {}): Promise<string> {
  await press(page, "Invite");
  if (guests) await page.getByLabel("Let guests in").check();
  await press(page, "Create invite");
  const link = await shown(page, "Invite link");
  await meanwhile();
  await press(page.getByRole("dialog"), "Close");
  return link;
}

/** On a page that was opened with an invite. */
export async function visitAsGuest(page: Page, name: string, pool = "reef") {
  await submit(page, { "Your name": name }, "Join");
  await isIn(page, pool);
}

/** Answers the code that a new device shows. */
export async function askToLink(page: Page, device = "phone"): Promise<string> {
  const [before, door] = [button(page, "I have an account"), button(page, "Link this device")];
  await before.or(door).waitFor();
  if (await before.isVisible()) await before.click();
  await door.click();
  await submit(page, { "Device name": device }, "Show a code");
  return shown(page, "Link code");
}

/** Makes `fresh` a device of the person at `old`, which is left at Account. */
export async function link(fresh: Page, old: Page, device = "phone", meanwhile?: () => Promise<unknown>) {
  const code = await askToLink(fresh, device);
  await meanwhile?.();
  await own(old, "Account");
  await press(old, "Link a device");
  await submit(old, { Code: code }, "Continue");
  await agree(old, "Link it");
  await fresh.getByRole("link", { name: "Skip to the content" }).waitFor();
}
