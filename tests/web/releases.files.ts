// A tab's offers, downloads in each state, and settings: how a release stores them, and how they are used afterwards.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Page } from "@playwright/test";
import { draw } from "./pictures";
import type { Native } from "./programs";
import { button, press } from "./steps";
import { MIB, digest, save, share } from "./tabs";
import { expect, section } from "./world";

const LARGE_BYTES = 3 * MIB;
const LARGE_FILES = ["paused.bin", "running.bin"];

const download = (page: Page, name: string) =>
  page.getByRole("region", { name: "Downloads" }).getByRole("group", { name, exact: true });

/** Writes a file whose default content follows from its name, and compresses well. */
function write(device: Native, name: string, content?: string | Buffer) {
  const path = join(device.folder, "..", "files", name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content ?? (name.endsWith(".bin") ? Buffer.alloc(LARGE_BYTES, name.padEnd(31)) : name));
  return path;
}

const send = async (device: Native, path: string) => ((await device.run("send", path)) as { id: string }).id;

/** Saves the files of a finished folder one by one, and returns their contents. */
async function savedTexts(page: Page, name: string) {
  await press(page, `Save ${name}`);
  const rows = page.getByRole("dialog").getByRole("button", { name: /^Save / });
  await rows.first().waitFor();
  const texts = [];
  for (const row of await rows.all()) {
    const [saved] = await Promise.all([page.waitForEvent("download"), row.click()]);
    texts.push(readFileSync(await saved.path(), "utf8"));
  }
  await press(page, "Close");
  return texts;
}

/** Starts in the conversation of Bob's tab. One download is still running afterwards. */
export async function storeFiles(page: Page, ann: Native) {
  const picture = write(ann, "preview.png", await draw(page, "image/png", 30, 20));
  await ann.run("send", picture, "--caption", "a caption");
  await expectPreview(page);

  await section(page, "Files");
  await share(page, write(ann, "own.txt"), ann);
  for (const name of ["trip/a", "trip/b", "work/same"]) write(ann, name);
  await send(ann, dirname(write(ann, "trip/c")));
  await press(page, "Contents of trip");
  await press(page, "Pick files");
  for (const name of ["trip/a", "trip/c"]) await page.getByRole("checkbox", { name }).check();
  await press(page, "Download");
  await send(ann, dirname(write(ann, "work/notes", "first")));
  await ann.run("whisper", "bob/tab", "--file", write(ann, "whispered.txt"));
  for (const name of ["work", "whispered.txt"]) await press(page, `Download ${name}`);
  for (const name of ["trip", "work", "whispered.txt"]) await expect(download(page, name)).toContainText("Finished");
  await send(ann, dirname(write(ann, "work/notes", "second")));

  await ann.run("limit", "--up", "300kB");
  const gone = await send(ann, write(ann, "gone.bin"));
  for (const name of LARGE_FILES) await send(ann, write(ann, name));
  await page.getByText("Transfer settings").click();
  await page.getByLabel("Download without asking from").selectOption({ label: "ann/laptop" });
  await press(page, "Accept its files");
  await page.getByLabel("Upload limit, MB/s").fill("250");
  await press(page, "Set limits");
  await page.getByLabel("Leave out of shared folders").fill("*.mp4");
  await press(page, "Set exclusions");
  await press(page, "Theme: auto");

  for (const name of ["gone.bin", ...LARGE_FILES]) {
    await press(page, `Download ${name}`);
    await expect.poll(() => doneBytes(page, name), { intervals: [100] }).toBeGreaterThanOrEqual(MIB);
    if (name === "gone.bin") await ann.run("withdraw", gone);
    else await press(page, `Pause ${name}`);
  }
  // Pausing has stored its progress, which otherwise waits for a checkpoint.
  await press(download(page, "running.bin"), "Resume running.bin");
  await expect(download(page, "running.bin")).toContainText("Downloading");
}

const doneBytes = (page: Page, name: string) =>
  download(page, name)
    .getByRole("progressbar")
    .evaluate((it: HTMLProgressElement) => it.value);

async function expectPreview(page: Page) {
  const card = page.getByRole("group", { name: "preview.png", exact: true });
  await expect(card).toContainText("a caption");
  await expect(card.locator("img")).toHaveJSProperty("naturalWidth", 30);
}

/** Starts in the conversation, while no other device runs. */
export async function checkFilesAlone(page: Page) {
  await expectPreview(page);
  await section(page, "Files");
  const states = { "gone.bin": "Failed", "paused.bin": "Paused", "running.bin": "Waiting" };
  for (const [name, state] of Object.entries(states)) await expect(download(page, name)).toContainText(state);
  await expect(download(page, "preview.png")).toHaveCount(0);
  for (const name of LARGE_FILES) await expect.poll(() => doneBytes(page, name)).toBeGreaterThanOrEqual(MIB);
  expect(await savedTexts(page, "trip")).toEqual(["trip/a", "trip/c"]);
  expect(await savedTexts(page, "work")).toEqual(["first", "work/same"]);
  expect(readFileSync(await save(page, "whispered.txt"), "utf8")).toBe("whispered.txt");
  await page.getByText("Transfer settings").click();
  await expect(page.getByLabel("Upload limit, MB/s")).toHaveValue("250");
  await expect(page.getByLabel("Leave out of shared folders")).toHaveValue("*.mp4");
  await expect(button(page, "Theme: light")).toBeVisible();
  await page.goBack();
}

export async function checkFilesTogether(page: Page, ann: Native) {
  await section(page, "Files");
  const offers = (await ann.run("offers")) as { id: string; name: string }[];
  await ann.run("get", String(offers.find((it) => it.name === "own.txt")?.id), "--to", ann.folder);
  expect(readFileSync(join(ann.folder, "own.txt"), "utf8")).toBe("own.txt");

  // Ann's files were in another folder. Sending the same content again makes her old offers serve it from here.
  await ann.run("limit", "--up", "off");
  for (const name of LARGE_FILES) {
    const source = write(ann, name);
    await send(ann, source);
    if (name === "paused.bin") await press(download(page, name), `Resume ${name}`);
    await expect(download(page, name)).toContainText("Finished");
    expect(await digest(await save(page, name))).toBe(await digest(source));
  }
  await send(ann, write(ann, "accepted.txt"));
  await expect(download(page, "accepted.txt")).toContainText("Finished");
}
