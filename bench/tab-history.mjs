// The tab of `rockpool-bench history`: node tab-history.mjs CHROMIUM PROFILE ORIGIN IDLE_SECONDS TEXT...
//
// It prints a link code, waits for the whole history, starts again, and prints its row of the table. TEXT are the newest messages.

import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "@playwright/test";

const OPENINGS = 3;
const [executablePath, profile, origin, idleSeconds, ...texts] = process.argv.slice(2);

/** @returns {Promise<import("@playwright/test").Page>} */
async function launch() {
  const args = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  const context = await chromium.launchPersistentContext(profile, { executablePath, args });
  context.setDefaultTimeout(0);
  // Fetching the pictures would be no idling.
  await context.addInitScript('localStorage.setItem("rockpool.previews", "off")');
  await context.addInitScript(
    "Worker = class extends Worker { constructor(...all) { window.device = super(...all) } }",
  );
  return context.pages()[0];
}

/**
 * Returns the milliseconds from an action until the newest messages show.
 * @param {() => Promise<unknown>} act
 * @returns {Promise<number>}
 */
async function timeToScreen(act) {
  const began = performance.now();
  await act();
  await page.waitForFunction((all) => all.every((it) => document.body?.textContent.includes(it)), texts, {
    polling: 20,
  });
  return performance.now() - began;
}

/** @returns {Promise<boolean>} */
const hasGaps = () =>
  page.evaluate(`new Promise((resolve) => {
    device.addEventListener("message", ({ data }) => data.line?.includes('"gaps":') && resolve(data.line.includes('"gaps":true')));
    device.postMessage({ type: "line", line: '{"id":2000000000,"kind":"status"}' });
  })`);

/**
 * Returns the CPU seconds and the resident MiB of the busiest renderer, which runs the page and its worker.
 * @returns {Promise<[number, number]>}
 */
async function usage() {
  const session = await page.context().browser()?.newBrowserCDPSession();
  const all = (await session?.send("SystemInfo.getProcessInfo"))?.processInfo ?? [];
  const [{ id, cpuTime }] = all
    .filter((it) => it.type === "renderer")
    .sort((one, other) => other.cpuTime - one.cpuTime);
  return [cpuTime, Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${id}/status`, "utf8"))?.[1]) / 1024];
}

let page = await launch();
await page.goto(origin);
for (const name of ["I have an account", "Link this device", "Show a code"])
  await page.getByRole("button", { name, exact: true }).click();
console.log(await page.getByRole("status", { name: "Link code", exact: true }).innerText());
const linkedMs = await timeToScreen(() => Promise.resolve());
while (await hasGaps()) await sleep(1_000);

const address = page.url();
const openings = [];
while (openings.length < OPENINGS) {
  await sleep(2_000);
  await page.context().close();
  page = await launch();
  await sleep(2_000);
  openings.push(await timeToScreen(() => page.goto(address, { waitUntil: "commit" })));
}
await sleep(1_000 * Number(idleSeconds));
const [before] = await usage();
await sleep(1_000 * Number(idleSeconds));
const [after, mib] = await usage();
await page.context().close();
const median = openings.sort((one, other) => one - other)[OPENINGS >> 1];
console.log(JSON.stringify([median, (100 * (after - before)) / Number(idleSeconds), mib, linkedMs / 1_000]));
