// A person with a phone who has scanned the QR code of `setup`: node phone.mjs CHROMIUM FOLDER.
// Signs up, makes a pool, and exchanges a message and a photo with whoever takes FOLDER/invite.

import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { chromium, devices, expect } from "@playwright/test";

const [executablePath, folder] = process.argv.slice(2);
const link = readFileSync(join(folder, "link"), "utf8").trim();
const timeout = 90_000;

async function open() {
  const browser = await chromium.launch({ executablePath });
  const page = await browser.newPage(devices["Pixel 7"]);
  page.setDefaultTimeout(timeout);
  await page.goto(link);
  return page;
}

let page = await open();
const press = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
const fill = (name, text) => page.getByRole("textbox", { name, exact: true }).fill(text);

try {
  if (link.startsWith("http:")) {
    await expect(page.getByText("search for “CA certificate”")).toBeVisible();
    const address = await page.getByRole("link", { name: "Download the certificate" }).evaluate((it) => it.href);
    const input = await (await page.request.get(address)).body();
    writeFileSync(join(folder, "lan-ca.der"), input);
    await page.screenshot({ path: join(folder, "trust.png") });
    await page.context().browser().close();
    execFileSync("certutil", [
      "-d",
      `sql:${folder}/.pki/nssdb`,
      "-A",
      "-t",
      "C,,",
      "-n",
      "lan",
      "-i",
      join(folder, "lan-ca.der"),
    ]);
    page = await open();
  }
  await fill("Login name", `ann-${folder.split("/").at(-1)}`);
  await fill("Password", "a test password of ann");
  await press("Create account");
  await press("I have kept it");
  await fill("Pool name", "reef");
  await press("Create pool");
  await press("Invite");
  await press("Create invite");
  const invite = await page.getByRole("status", { name: "Invite link", exact: true }).innerText();
  await press("Close", page.getByRole("dialog"));
  await page.screenshot({ path: join(folder, "phone.jpg") });
  // Browsers allow a service worker only under a certificate that they trust.
  await page.waitForFunction(() => navigator.serviceWorker.ready);
  writeFileSync(join(folder, "invite"), invite);

  await page.getByRole("article").filter({ hasText: "hello from the laptop" }).waitFor();
  await fill("Message", "hello from the phone");
  await press("Send");
  await page.getByLabel("Share files").setInputFiles(join(folder, "phone.jpg"));
  await press("Share", page.getByRole("dialog"));
  const width = (name) => page.getByRole("img", { name }).evaluate((it) => it.naturalWidth);
  await expect.poll(() => width("laptop.jpg"), { timeout }).toBeGreaterThan(1000);
} catch (error) {
  console.error(await page.locator("body").innerText());
  throw error;
} finally {
  await page.context().browser().close();
}
