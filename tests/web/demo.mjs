// The tab of `make demo`: node demo.mjs CHROMIUM INVITE_FILE PICTURE. Joins as a guest, speaks, waits for the answer.

import { readFileSync } from "node:fs";
import { chromium } from "@playwright/test";

const [executablePath, invite, path] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath, args: ["--allow-loopback-in-peer-connection"] });
const page = await browser.newPage();
page.setDefaultTimeout(120_000);
await page.goto(readFileSync(invite, "utf8"));
for (const [name, text] of [
  ["Your name", "Tess"],
  ["Message", "hello from a tab"],
]) {
  await page.getByRole("textbox", { name, exact: true }).fill(text);
  await page.keyboard.press("Enter");
}
await page.getByRole("article").filter({ hasText: "hello Tess" }).waitFor();
await page.screenshot({ path });
await browser.close();
