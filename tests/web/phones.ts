// A Chromium with a phone's screen and a profile on disk, and what tests ask of its service worker.

import { join } from "node:path";
import { type BrowserContext, type Page, chromium } from "@playwright/test";
import { expect, openSection, test, type World } from "./world";

export const PHONE = { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true };

export function launchPhone(world: World): Promise<BrowserContext> {
  const { executablePath, args } = test.info().project.use.launchOptions!;
  return chromium.launchPersistentContext(join(world.folder, "phone"), { executablePath, args, ...PHONE });
}

export async function openPage(world: World, context: BrowserContext, url: string): Promise<Page> {
  const page = world.watch(await context.newPage());
  await page.goto(url);
  return page;
}

/** Waits until the service worker has cached the build. */
export const isCached = (page: Page) =>
  expect.poll(() => page.evaluate(() => !!navigator.serviceWorker.controller), { timeout: 180_000 }).toBe(true);

export const bottomBar = (page: Page) => page.getByRole("navigation", { name: "Main" });

/** Goes to a section that is in the drawer. */
export async function more(page: Page, name: string) {
  await bottomBar(page).getByRole("button", { name: "More" }).click();
  await openSection(page.locator("#sidebar").getByRole("link", { name }));
}

export async function sayByTouch(page: Page, text: string) {
  await page.getByRole("textbox", { name: "Message", exact: true }).fill(text);
  await page.getByRole("button", { name: "Send", exact: true }).tap();
}

/** Returns the title and body of each system notification. */
export const notifications = (page: Page) =>
  page.evaluate(async () => {
    const registration = await navigator.serviceWorker.ready;
    const all = await navigator.locks.request("notifications", () => registration.getNotifications());
    return all.map(({ title, body }) => [title, body]);
  });

/** Playwright makes every page believe that it has the focus. */
export const setFocus = (page: Page, hasFocus: boolean) =>
  page.evaluate((hasFocus) => {
    document.hasFocus = () => hasFocus;
    dispatchEvent(new Event(hasFocus ? "focus" : "blur"));
  }, hasFocus);
