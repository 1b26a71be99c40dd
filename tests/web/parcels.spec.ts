// Media between two tabs that are never open together.

import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { draw } from "./pictures";
import { agree, createPool, invite, isIn, own, press, signUp, submit } from "./steps";
import { serve } from "./tabs";
import { PASSWORD, expect, inspect, message, say, test } from "./world";

const held = (page: Page) => page.getByText("The server holds it for those who are offline.");
const saved = (page: Page) => page.getByRole("button", { name: /^Save (2 items|Voice note)/ });
const leave = (page: Page) => page.goto("about:blank");

function filesIn(folder: string) {
  const found = readdirSync(folder, { recursive: true, withFileTypes: true });
  return found.filter((it) => it.isFile()).map((it) => join(it.parentPath, it.name));
}

async function openAlbum(page: Page) {
  await press(page, "Enlarge telltale.jpg");
  await expect(page.getByRole("dialog").getByRole("img")).toHaveJSProperty("naturalWidth", 1200);
  await page.keyboard.press("Escape");
}

async function playNote(page: Page) {
  await page.getByRole("button", { name: /^Play Voice note/ }).click();
  await expect.poll(() => page.locator("audio").evaluate((it: HTMLMediaElement) => it.currentTime)).toBeGreaterThan(0);
}

test("an album and a voice note cross the mailbox, and reach the successor of a lost phone", async ({ world }) => {
  test.slow();
  const url = await serve(world);
  const comeBack = (page: Page) => page.goto(url).then(() => isIn(page));
  const ann = await world.visit(url);
  const key = await signUp(ann, "ann");
  await ann.getByLabel("Let it hold photos and files too").check();
  await createPool(ann);
  const link = await invite(ann);
  await leave(ann);
  const bob = await world.visit(link);
  await signUp(bob, "bob");
  await isIn(bob);
  await press(bob, "Record a voice note");
  await expect(bob.getByRole("timer")).toHaveText(/Recording 0:(0[1-9]|[1-5])/);
  await press(bob.getByRole("dialog"), "Send");
  await expect(held(bob)).toBeVisible();
  await leave(bob);

  await comeBack(ann);
  await expect(saved(ann)).toHaveCount(1);
  await playNote(ann);
  await say(ann, "a telltale word");
  const photos = ["telltale.jpg", "shore.jpg"].map((name) => join(world.folder, name));
  for (const photo of photos) writeFileSync(photo, await draw(ann, "image/jpeg", 1200, 900, 40));
  await ann.getByLabel("Share files").setInputFiles(photos);
  await press(ann.getByRole("dialog"), "Share");
  await expect(held(ann)).toBeVisible();
  await inspect(ann, "held");
  await leave(ann);
  const stored = Buffer.concat(filesIn(world.node().data).map((path) => readFileSync(path)));
  expect(filesIn(join(world.node().data, "mailbox-files"))).not.toEqual([]);
  for (const plain of ["telltale", "Voice note", "JFIF\0\x01", readFileSync(photos[0]).subarray(-200, -150)])
    expect(stored.includes(plain)).toBe(false);

  await comeBack(bob);
  await expect(bob.getByRole("button", { name: /^Save 2 items/ })).toBeVisible();
  await openAlbum(bob);
  await leave(bob);

  const phone = await world.visit(url);
  await press(phone, "I have an account");
  await press(phone, "Use my recovery key");
  await submit(phone, { "Recovery key": key, "New password": PASSWORD }, "Recover account");
  await isIn(phone);
  await own(phone, "Account");
  await phone
    .getByRole("listitem")
    .filter({ hasNotText: "this device" })
    .getByRole("button", { name: "Revoke" })
    .click();
  await agree(phone, "Revoke");
  await expect(phone.getByRole("listitem").filter({ hasText: "revoked" })).toBeVisible();
  // One visit of Bob's brings the history, and the next the media. On a busy machine a visit may be too short.
  await expect(async () => {
    await leave(phone);
    await comeBack(bob);
    await bob.waitForTimeout(3_000);
    await leave(bob);
    await comeBack(phone);
    await expect(saved(phone)).toHaveCount(2, { timeout: 5_000 });
  }).toPass({ timeout: 150_000 });
  await expect(message(phone, "a telltale word")).not.toContainText("revoked");
  await openAlbum(phone);
  await playNote(phone);
});
