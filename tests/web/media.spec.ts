// Photos, sound, video and voice notes on the page of `rockpool web`.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Locator, Page } from "@playwright/test";
import { withoutMetadata } from "../../peer/page/files/metadata";
import { drop } from "./drop";
import { PLACE, draw, locatedJpeg, locatedPng, locatedWebp } from "./pictures";
import type { Native } from "./programs";
import { agree, button, press } from "./steps";
import { expect, inspect, message, say, test } from "./world";

const card = (page: Page, name: string | RegExp) => page.getByRole("group", { name, exact: true });
const row = (page: Page, name: string) => card(page, /^Shared by/).filter({ has: card(page, name) });
const playedSeconds = (player: Locator) => player.evaluate((it: HTMLMediaElement) => it.currentTime);

function put(device: Native, name: string, bytes: Buffer) {
  writeFileSync(join(device.folder, name), bytes);
  return join(device.folder, name);
}

async function offered(device: Native, name: string) {
  return JSON.parse(await device.daemon!.says(new RegExp(`^(\\{"event":"offer".*"name":"${name}.*)\\n`, "m")));
}

async function fetched(device: Native, name: string): Promise<string> {
  return (await device.run("get", (await offered(device, name)).id, "--to", device.folder)).paths[0];
}

test("an album goes out with a caption and without its location", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const [anns, bobs] = [await world.pageOf(ann), await world.pageOf(bob)];
  const jpeg = await draw(anns, "image/jpeg", 800, 600);
  const photos = [
    put(ann, "beach.jpg", locatedJpeg(jpeg)),
    put(ann, "dunes.png", locatedPng(await draw(anns, "image/png", 300, 200))),
    put(ann, "pier.webp", locatedWebp(await draw(anns, "image/webp", 400, 400))),
  ];
  const heic = put(ann, "IMG_1.HEIC", Buffer.from(`\0\0\0\x18ftypheic${PLACE}`));
  const dialog = anns.getByRole("dialog", { name: "Share with reef" });

  await test.step("the dialog names what it cannot clean", async () => {
    await expect(anns.getByText("No messages on this device yet")).toBeVisible();
    await drop(anns, ...photos, heic);
    await expect(dialog).toContainText("Sent unchanged, with any location data: IMG_1.HEIC");
    await dialog.getByLabel("Caption").fill("x".repeat(1001));
    await expect(button(dialog, "Share")).toBeDisabled();
    await dialog.getByLabel("Caption").fill("Sunday at the **beach** <b>");
    await inspect(anns, "send");
    await press(dialog, "Remove IMG_1.HEIC");
    await expect(dialog).not.toContainText("Sent unchanged");
    await press(dialog, "Share");
  });

  await test.step("thumbnails need no download; the viewer fetches the pictures", async () => {
    const album = card(bobs, "3 items");
    await expect(album.getByRole("img")).toHaveCount(3);
    await expect(album.locator(".talk-words")).toHaveText("Sunday at the beach <b>");
    expect(await bob.run("downloads")).toEqual([]);
    await inspect(bobs, "album");
    await inspect(anns, "own-album");
    await press(album, "Enlarge beach.jpg");
    const picture = bobs.getByRole("dialog").getByRole("img");
    // The orientation has survived, so the sides are swapped.
    await expect(picture).toHaveJSProperty("naturalHeight", 800);
    await inspect(bobs, "viewer");
    await bobs.keyboard.press("ArrowRight");
    await expect(picture).toHaveJSProperty("naturalHeight", 300);
    await press(bobs, "Next");
    await expect(bobs.getByRole("link", { name: "Save", exact: true })).toHaveAttribute("download", "pier.webp");
    await expect(picture).toHaveJSProperty("naturalWidth", 400);
    for (const name of ["beach.jpg", "dunes.png", "pier.webp"]) {
      await bobs.keyboard.press("ArrowRight");
      const save = bobs.getByRole("dialog", { name }).getByRole("link", { name: "Save" });
      const bytes = await (await bobs.request.get(await save.evaluate((it: HTMLAnchorElement) => it.href))).body();
      expect(bytes.length).toBeGreaterThan(500);
      expect(bytes.includes(PLACE), name).toBe(false);
      if (name === "beach.jpg") expect(bytes.includes(jpeg.subarray(2)), "the pixels are the same bytes").toBe(true);
    }
    await bobs.keyboard.press("Escape");
  });

  await test.step("reacting, replying and retracting", async () => {
    await row(bobs, "3 items").press("Enter");
    await bobs.getByRole("menuitem", { name: "❤️" }).click();
    await expect(button(row(anns, "3 items"), "❤️ 1")).toBeVisible();
    await row(bobs, "3 items").press("r");
    await say(bobs, "Lovely");
    await message(anns, "Lovely")
      .getByRole("button", { name: /In reply to Ann Sunday at the beach/ })
      .click();
    await expect(row(anns, "3 items")).toBeFocused();
    await anns.keyboard.press("Enter");
    await anns.getByRole("menuitem", { name: "Delete", exact: true }).click();
    await agree(anns, "Delete");
    await expect(bobs.getByText("Sunday at the")).toHaveCount(0);
    await expect.poll(() => bob.run("downloads")).toEqual([]);
  });

  await test.step("the location stays on request", async () => {
    await anns.getByLabel("Share files").setInputFiles(photos[0]);
    await dialog.getByLabel("Remove location").uncheck();
    await press(dialog, "Share");
    expect(readFileSync(await fetched(bob, "beach.jpg")).equals(readFileSync(photos[0]))).toBe(true);
  });

  await test.step("a phone's photo from the terminal has a preview, and its caption expires", async () => {
    const large = await draw(anns, "image/jpeg", 4000, 3000, 24);
    expect(large.length).toBeGreaterThan(4 << 20);
    await ann.run("send", put(ann, "large.jpg", large), "--caption", "First try");
    await ann.run("send", join(ann.folder, "large.jpg"), "--caption", "From the ferry");
    await expect(bobs.getByRole("img", { name: "large.jpg" })).toHaveJSProperty("naturalWidth", 4000);
    for (const page of [anns, bobs]) await expect(card(page, "large.jpg")).toContainText("From the ferry");
    // `pool keep` applies only to the device that runs it.
    for (const device of [ann, bob]) await device.run("pool", "keep", "reef", "1s", "--yes");
    for (const page of [anns, bobs]) await expect(card(page, "large.jpg")).toHaveCount(0);
  });
});

test("voice notes and videos play in the conversation", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const [anns, bobs] = [await world.pageOf(ann), await world.pageOf(bob)];
  await press(anns, "Record a voice note");
  await expect(anns.getByRole("timer")).toHaveText(/Recording 0:(0[1-9]|[1-5])/);
  await inspect(anns, "recording");
  await press(anns, "Stop");
  await press(anns, "Send voice note");
  const play = bobs.getByRole("button", { name: /^Play Voice note/ });
  await play.click();
  await expect.poll(() => playedSeconds(bobs.locator("audio"))).toBeGreaterThan(0);

  await press(anns, "Record a voice note");
  await expect(anns.getByRole("timer")).toHaveText(/Recording 0:(0[1-9]|[1-5])/);
  await press(anns.getByRole("dialog"), "Send");
  await expect(play).toBeVisible();
  await expect(card(bobs, /^Voice note/).locator("strong")).toHaveText(["Voice note", "Voice note"]);
  await inspect(bobs, "voice-notes");

  const film = await anns.evaluate(async () => {
    const recorder = new MediaRecorder(await navigator.mediaDevices.getUserMedia({ video: true }));
    const parts: Blob[] = [];
    await new Promise((done) => {
      recorder.ondataavailable = ({ data }) => data.size && parts.push(data) === 4 && recorder.stop();
      recorder.onstop = done;
      recorder.start(200);
    });
    return [...new Uint8Array(await new Blob(parts).arrayBuffer())];
  });
  await ann.run("whisper", "bob", "--file", put(ann, "waves.webm", Buffer.from(film)), "--caption", "Only for you");
  await expect(card(bobs, "waves.webm")).toContainText("Only for you");
  await press(bobs, "Play waves.webm");
  await expect.poll(() => playedSeconds(bobs.locator("video"))).toBeGreaterThan(0);
  await inspect(bobs, "players");

  await ann.run("send", put(ann, "page.mp3", Buffer.from("<script>alert(1)</script>")));
  await press(bobs, "Play page.mp3");
  await expect(card(bobs, "page.mp3").getByRole("alert")).toContainText("cannot play it");
});

test("a damaged picture is cleaned or refused, and never passed with its location", async ({ page }) => {
  const pictures = [
    locatedJpeg(await draw(page, "image/jpeg", 8, 8)),
    locatedPng(await draw(page, "image/png", 8, 8)),
    locatedWebp(await draw(page, "image/webp", 8, 8)),
  ];
  for (const picture of pictures) {
    expect(await withoutMetadata(new Blob([picture]))).toBeDefined();
    for (let length = 0; length < picture.length; length += 3) {
      const clean = await withoutMetadata(new Blob([picture.subarray(0, length)]));
      if ((await clean?.text())?.includes(PLACE)) throw new Error(`the first ${length} bytes keep the place`);
      await withoutMetadata(new Blob([Buffer.from(picture).fill(0xff, length, length + 1)]));
    }
  }
});

test("the conversation keeps following new messages after an album makes it scroll", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.pageOf(bob);
  await ann.run("say", "Any pictures?");
  await message(page, "Any pictures?").press("Enter");
  await page.getByRole("menuitem", { name: "👍" }).click();
  const jpeg = await draw(page, "image/jpeg", 600, 800);
  await page.getByLabel("Share files").setInputFiles([put(bob, "bay.jpg", jpeg), put(bob, "shore.jpg", jpeg)]);
  await page.getByLabel("Caption").fill("Last week");
  await press(page.getByRole("dialog"), "Share");
  await expect(card(page, "2 items").getByRole("img")).toHaveCount(2);
  await ann.run("say", "Lovely");
  await expect(message(page, "Lovely")).toBeInViewport();
});
