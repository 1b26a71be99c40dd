// Broadcasts between a page and the command line, with the browser's fake camera and microphone.

import { readFileSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Page } from "@playwright/test";
import { expect, inspect, section, test } from "./world";

/** Two seconds of 440 Hz. */
const TONE = resolve("tests/web/tone.ogg");

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const bar = (page: Page) => page.getByRole("region", { name: "Broadcast" });
const level = (page: Page) => page.getByRole("meter").evaluate((meter: HTMLMeterElement) => meter.value);

/** The pitch in the middle of a recording, by the browser's own reader of Ogg. */
const pitch = (page: Page, file: string) =>
  page.evaluate(
    async (bytes) => {
      const sound = await new OfflineAudioContext(1, 1, 48_000).decodeAudioData(new Uint8Array(bytes).buffer);
      const samples = sound.getChannelData(0);
      const rises = [...samples.keys()].filter((at) => samples[at] < 0.1 && samples[at + 1] >= 0.1);
      const periods = rises
        .slice(1)
        .map((at, before) => at - rises[before])
        .sort((a, b) => a - b);
      return 48_000 / periods[periods.length >> 1];
    },
    [...readFileSync(file)],
  );

test("a page broadcasts to the command line, and plays what comes back", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("pool", "settings", "reef", "--announcers", "everybody");
  const page = await world.pageOf(ann);
  const [seen, kept] = ["seen", "kept.ogg"].map((name) => join(world.folder, name));
  await section(page, "Live");

  await test.step("camera and microphone", async () => {
    const listener = bob.start("live", "listen", "--pictures", seen);
    await button(page, "Camera").click();
    await page.getByLabel("Title").fill("Low <b>tide</b>");
    await inspect(page, "choosing");
    await button(page, "Go live").click();
    for (const said of [/"title":"Low <b>tide<\/b>"/, /"picture":false/, /"picture":true/]) await listener.says(said);
    await bob.start("live", TONE).says(/Ann on laptop is broadcasting/);
    await button(page, "Mute").click();
    await inspect(page, "speaking");
    await button(page, "End broadcast").click();
    expect(await listener.ended).toBe(0);
  });

  await test.step("a file, which ends by itself", async () => {
    const listener = bob.start("live", "listen", kept);
    await listener.says(/listening/);
    // An encoder so slow that it has put out nothing when the file ends. It keeps half a second of the tone.
    await page.evaluate(() => {
      const Real = AudioEncoder;
      window.AudioEncoder = class extends Real {
        queued: AudioData[] = [];
        override encode(data: AudioData) {
          const samples = new Float32Array(data.numberOfFrames);
          data.copyTo(samples, { planeIndex: 0 });
          if (this.queued.length < 25 && samples.some((it) => it > 0.1)) this.queued.push(data.clone());
        }
        override flush() {
          window.AudioEncoder = Real;
          for (const data of this.queued.splice(0)) {
            super.encode(data);
            data.close();
          }
          return super.flush();
        }
      };
    });
    await button(page, "File").click();
    await page.getByLabel("Sound, a film").setInputFiles(TONE);
    await button(page, "Go live").click();
    await listener.says(/live_ended/);
    expect(await listener.ended).toBe(0);
    expect(await pitch(page, kept)).toBeCloseTo(440, -1);
  });

  await test.step("listening, also in another section", async () => {
    const speaker = bob.start("live", ...Array(100).fill(TONE), join(seen, readdirSync(seen)[0]), "--title", "Echo");
    await expect(bar(page)).toContainText("Bob · Echo");
    await inspect(page, "invited");
    await button(page, "Watch").click();
    await expect(page.getByRole("img", { name: "Live picture from Bob" })).toBeVisible();
    await inspect(page, "watching");
    await section(page, "Talk");
    await expect.poll(() => level(page)).toBeGreaterThan(0.7);
    await bob.run("live", "stop");
    expect(await speaker.ended).toBe(0);
    await expect(bar(page)).toBeHidden();
  });

  await test.step("a broadcast ends with its page", async () => {
    const listener = bob.start("live", "listen");
    await section(page, "Live");
    await button(page, "Go live").click();
    await listener.says(/"picture":false/);
    await page.close();
    await listener.says(/"live_ended".*"trouble":null/);
  });
});

test("a member without the role listens, and is told what the browser lacks @firefox", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.pageOf(bob);
  await section(page, "Live");
  await expect(page.getByText("Only those who may pin messages")).toBeVisible();
  ann.start("live", ...Array(100).fill(TONE));
  await button(page, "Tune in").click();
  await expect.poll(() => level(page)).toBeGreaterThan(0.7);
  await button(page, "Tune out").click();
  await section(page, "Talk");
  await page.evaluate(() => Reflect.deleteProperty(window, "AudioDecoder"));
  await section(page, "Live");
  await expect(page.getByText("This browser cannot play live sound")).toBeVisible();
});
