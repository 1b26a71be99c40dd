// `make web-bench`: how long a first visit waits for the form and for the device, on throttled connections.

import { PHONE } from "./phones";
import { serve } from "./tabs";
import { test } from "./world";

const ROUNDS = 3;
const NETWORKS = [
  { mbit: 9, latency: 60 },
  { mbit: 1.6, latency: 150 },
];

/** Runs in the page. Resolves with the milliseconds from the navigation's start until the form, and until the device. */
function measure() {
  const times = new Promise<number[]>((resolve) => {
    let form: number | undefined;
    new MutationObserver(() => {
      if (document.querySelector("input[name=login_name]")) form ??= performance.now();
      if (form && !document.querySelector("progress")) resolve([form, performance.now()]);
    }).observe(document, { childList: true, subtree: true });
  });
  Object.assign(window, { times });
}

test("first visit", async ({ world }) => {
  const url = await serve(world);
  console.log(`Chromium ${world.browser.version()}; seconds, median (least .. most) of ${ROUNDS}`);
  console.log("| network | form | device |");
  for (const { mbit, latency } of NETWORKS) {
    const rounds: number[][] = [];
    for (let round = 0; round < ROUNDS; round++) {
      const page = await world.visit("about:blank", PHONE);
      await page.addInitScript(measure);
      const devtools = await page.context().newCDPSession(page);
      const rate = (mbit * 1e6) / 8;
      await devtools.send("Network.enable");
      await devtools.send("Network.emulateNetworkConditions", {
        offline: false,
        latency,
        downloadThroughput: rate,
        uploadThroughput: rate,
      });
      await page.goto(url);
      rounds.push(await page.evaluate(() => (window as unknown as { times: Promise<number[]> }).times));
      await page.close();
    }
    const cells = [0, 1].map((column) => {
      const sorted = rounds.map((it) => it[column] / 1000).sort((a, b) => a - b);
      return `${sorted[ROUNDS >> 1].toFixed(1)} (${sorted[0].toFixed(1)} .. ${sorted.at(-1)!.toFixed(1)})`;
    });
    console.log(`| ${mbit} Mbit/s, ${latency} ms | ${cells.join(" | ")} |`);
  }
});
