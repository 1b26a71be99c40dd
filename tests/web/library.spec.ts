// What a tab fetches unasked, keeps and reuses.

import { appendFileSync, copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { draw } from "./pictures";
import { agree, button, press, visitAsGuest } from "./steps";
import { Profile, digest, generate, guestLink, save, serve, share } from "./tabs";
import { expect, inspect, section, test } from "./world";

const card = (page: Page, name: string) => page.getByRole("group", { name, exact: true });

test("media arrives unasked, opens without its sender, and a last copy goes only on request", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await world.visit(await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  const anns = await world.pageOf(ann);
  const photos = ["bay.jpg", "shore.jpg", "t1.jpg", "t2.jpg", "t3.jpg"].map((name) => join(ann.folder, name));
  for (const photo of photos) writeFileSync(photo, await draw(anns, "image/jpeg", 1200, 900));
  await anns.getByLabel("Share files").setInputFiles(photos);
  await press(anns.getByRole("dialog"), "Share");
  await ann.run("send", join(import.meta.dirname, "tone.ogg"));
  await expect.poll(() => ann.run("offers")).toMatchObject([{ seeders: 2 }, { seeders: 2 }]);
  await expect(page.getByRole("button", { name: /^Save (5 items|tone.ogg)/ })).toHaveCount(2);
  await anns.close();
  await ann.run("close");

  await page.reload();
  await press(page, "Enlarge bay.jpg");
  await expect(page.getByRole("dialog").getByRole("img")).toHaveJSProperty("naturalWidth", 1200);
  await page.keyboard.press("ArrowLeft");
  await expect(page.getByRole("dialog", { name: "t3.jpg" }).getByRole("img")).toHaveJSProperty("naturalWidth", 1200);
  await page.keyboard.press("Escape");
  await section(page, "Files");
  await page.getByText("Pictures and sound:").click();
  await page.getByLabel("Storage for each pool").fill("0");
  await press(page, "Set the storage");
  await inspect(page, "storage");
  await press(page, "Free all of it");
  await expect(page.getByRole("dialog")).toContainText("Last known copies among them: 2 of 2");
  await agree(page, "Delete");
  await expect(button(page, "Free all of it")).toBeDisabled();
});

test("a tab fetches only what it lacks of a grown or renamed file, and media within its limit", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await (await Profile.launch(world, "gus")).visit(ann, "Gus");
  const log = await generate(join(ann.folder, "log.bin"), 3);
  async function sentBytes(name: string) {
    const { id } = (await ann.run("send", join(ann.folder, name))) as { id: string };
    await expect(card(page, name).filter({ hasText: "Finished" })).toHaveCount(0);
    await press(page, `Download ${name}`);
    expect(await digest(await save(page, name))).toBe(await digest(log));
    const uploads = (await ann.run("uploads")) as { offer: string; receivers: { sent_bytes: number }[] }[];
    return uploads.find((it) => it.offer === id)!.receivers[0]?.sent_bytes ?? 0;
  }
  expect(await sentBytes("log.bin")).toBeGreaterThan(3e6);
  appendFileSync(log, "one more line");
  expect(await sentBytes("log.bin")).toBeLessThan(50_000);
  copyFileSync(log, join(ann.folder, "copy.bin"));
  expect(await sentBytes("copy.bin")).toBe(0);

  await section(page, "Files");
  await page.getByText("Pictures and sound:").click();
  await page.getByLabel("Storage for each pool").fill("1");
  await press(page, "Set the storage");
  await ann.run("send", await generate(join(ann.folder, "old.mp3"), 1));
  await expect(button(page, "Save old.mp3")).toBeVisible();
  await ann.run("send", await generate(join(ann.folder, "new.mp3"), 1));
  await expect(page.getByText("The storage for pictures and sound is full")).toBeVisible();
  await press(page, "Free the older half");
  await agree(page, "Delete");
  await expect(button(page, "Save new.mp3")).toBeVisible();
  await expect(button(page, "Download old.mp3")).toBeVisible();
});

test("a large photo goes out at screen size, unless its sender wants the original", async ({ world }) => {
  const [ann] = await world.pool("ann");
  const page = await world.pageOf(ann);
  const buffer = await draw(page, "image/jpeg", 4000, 3000, 40);
  for (const [name, width] of [
    ["small.jpg", 2560],
    ["whole.jpg", 4000],
  ] as const) {
    await page.getByLabel("Share files").setInputFiles({ name, mimeType: "image/jpeg", buffer });
    await expect(page.getByLabel("Reduce photos")).toBeChecked();
    await page.getByLabel("Reduce photos").setChecked(width < 4000);
    await press(page.getByRole("dialog"), "Share");
    await press(page, `Enlarge ${name}`);
    await expect(page.getByRole("dialog").getByRole("img")).toHaveJSProperty("naturalWidth", width);
    await page.keyboard.press("Escape");
  }
});

test("a tab keeps more than 64 fetched items, and warns before it closes with a file that nobody has", async ({
  world,
}) => {
  test.slow();
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await world.visit(await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  for (let number = 0; number < 66; number++) {
    writeFileSync(join(ann.folder, `${number}.mp3`), `${number}`);
    await ann.run("send", join(ann.folder, `${number}.mp3`));
  }
  await expect.poll(() => ann.run("offers"), { timeout: 120_000 }).toMatchObject(Array(66).fill({ seeders: 2 }));

  const warns = () => page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  writeFileSync(join(world.folder, "map.txt"), "north");
  await share(page, join(world.folder, "map.txt"), ann);
  await expect(page.getByRole("img", { name: /^Delivered/ })).toBeVisible();
  expect(await warns()).toBe(true);
  await ann.run("get", "map.txt", "--to", ann.folder);
  await expect.poll(warns).toBe(false);
});
