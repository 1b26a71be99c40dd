// The tab of `rockpool-bench transfer`: node tab.mjs CHROMIUM FOLDER send|receive FILE.
//
// It joins with the link in FOLDER/invite. A sender then offers FILE, and stays. A receiver downloads the offer named like
// FILE once FOLDER/start exists, and saves it as FILE once FOLDER/save exists. It prints a line after each step.

import { existsSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "@playwright/test";

const [executablePath, folder, role, file] = process.argv.slice(2);
// A profile on disk, as people have: a private window keeps downloads in memory.
const browser = await chromium.launchPersistentContext(join(folder, "profile"), {
  executablePath,
  args: ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const page = browser.pages()[0];
page.setDefaultTimeout(120_000);
const button = (name) => page.getByRole("button", { name, exact: true });

async function waitForFile(name) {
  while (!existsSync(join(folder, name))) await sleep(5);
}

await page.goto(readFileSync(join(folder, "invite"), "utf8"));
await page.getByRole("textbox", { name: "Your name", exact: true }).fill("Tess");
await button("Join").click();
await page.getByRole("navigation", { name: "Pool" }).getByRole("link", { name: "Files" }).click();
console.log("tab: joined");

if (role === "send") await page.getByLabel("Share files").setInputFiles(file);
else await receive(file);

async function receive(copy) {
  const download = await button(`Download ${basename(copy)}`).elementHandle();
  console.log("tab: offered");

  await waitForFile("start");
  await download.evaluate((element) => element.click());
  // Playwright's own waiting looks only twice a second.
  const save = `Save ${basename(copy)}`;
  await page.waitForFunction((label) => document.querySelector(`[aria-label="${label}"]`), save, {
    polling: 20,
    timeout: 0,
  });
  console.log("tab: downloaded");

  await waitForFile("save");
  const [saved] = await Promise.all([page.waitForEvent("download"), button(save).click()]);
  await saved.saveAs(copy);
  console.log("tab: saved");
  await browser.close();
}
