// A tab of the NAT lab: node tab.mjs CHROMIUM FOLDER NAME.
//
// It takes one command on each connection to FOLDER/socket, as a JSON array, and answers "ok" or the error.

import { createServer } from "node:net";
import { basename, join } from "node:path";
import { chromium } from "@playwright/test";

const [executablePath, folder, guest] = process.argv.slice(2);
let page;
let hasJoined = false;
const press = (name) => page.getByRole("button", { name, exact: true }).click();
const field = (name) => page.getByRole("textbox", { name, exact: true });
// Playwright's own waiting looks only twice a second.
const shows = (pattern) => page.waitForFunction((it) => it.test(document.body.innerText), pattern, { polling: 50 });

const commands = {
  async open(invite) {
    const browser = await chromium.launchPersistentContext(join(folder, "profile"), { executablePath });
    page = browser.pages()[0];
    page.setDefaultTimeout(60_000);
    await page.goto(hasJoined ? new URL(invite).origin : invite);
    if (!hasJoined) {
      await field("Your name").fill(guest);
      await press("Join");
      hasJoined = true;
    }
    await page.waitForFunction(() => document.querySelector("textarea"), undefined, { polling: 20 });
  },
  link: (name) => shows(new RegExp(`(Online|By a relay): .*${name}`)),
  async say(text) {
    await field("Message").fill(text);
    await press("Send");
  },
  hear: (text) => shows(new RegExp(text)),
  async send(file) {
    await page.getByLabel("Share files").setInputFiles(file);
  },
  async get(copy) {
    await press(`Download ${basename(copy)}`);
    const [saved] = await Promise.all([page.waitForEvent("download"), press(`Save ${basename(copy)}`)]);
    await saved.saveAs(copy);
  },
  close: () => page.context().close(),
};

createServer((socket) =>
  socket.once("data", async (line) => {
    const [name, argument] = JSON.parse(line);
    try {
      await commands[name](argument);
      socket.end("ok");
    } catch (error) {
      socket.end(`${error}\n${await page.locator("body").innerText()}`);
    }
  }),
).listen(join(folder, "socket"));
