// Wish 26: from nothing but a node's address to a first message, and to a friend's answer. Every screen on the way is kept.

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { invite, isIn, press, shown, visitAsGuest } from "./steps";
import { serve } from "./tabs";
import { PASSWORD, expect, message, say, shot, test } from "./world";

/** An unhurried person: keys and clicks after the keystroke-level model (Card, Moran and Newell, 1980), and 200 words a minute. */
const SECONDS = { key: 0.28, click: 1.35 + 1.1 + 0.4, word: 0.3 };

test("from https://NODE/ to a first message in under two minutes @firefox-long", async ({ world }) => {
  const [cert, key] = ["cert.pem", "key.pem"].map((name) => join(world.folder, name));
  const request =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1";
  execFileSync("openssl", [...request.split(" "), "-out", cert, "-keyout", key], { stdio: "ignore" });
  const url = await serve(world, "--web-cert", cert, "--web-key", key);
  expect(url).toMatch(/^https:/);

  const page = await world.visit("about:blank", { ignoreHTTPSErrors: true });
  const [began, effort] = [Date.now(), { key: 0, click: 0, word: 0 }];
  const box = (name: string) => page.getByRole("textbox", { name, exact: true });
  const click = (name: string) => (effort.click++, press(page, name));
  const type = (name: string, text: string) => (effort.click++, (effort.key += text.length), box(name).fill(text));
  async function read(screen: string) {
    effort.word += (await page.getByRole("main").innerText()).split(/\s+/).length;
    await shot(page, screen);
  }

  await page.goto(url);
  await type("Login name", "ann");
  await type("Password", PASSWORD);
  await read("1-welcome");
  await click("Create account");
  await shown(page, "Recovery key");
  await read("2-recovery-key");
  await click("Copy");
  await click("I have kept it");
  await type("Pool name", "reef");
  await read("3-first-pool");
  await click("Create pool");
  await isIn(page);
  await type("Message", "Is anybody here?");
  await read("4-empty-pool");
  await box("Message").press("Enter");
  await expect(message(page, "Is anybody here?")).toBeVisible();
  await shot(page, "5-first-message");

  const person = effort.key * SECONDS.key + effort.click * SECONDS.click + effort.word * SECONDS.word;
  console.log(
    `first message: ${JSON.stringify(effort)} take a person ${person.toFixed(0)} s; the machine took ${Date.now() - began} ms`,
  );
  // What is left of two minutes is the machine's, whose speed decides no test.
  expect(person).toBeLessThan(105);

  const link = await invite(page, { guests: true, meanwhile: async () => void (await shot(page, "6-invite")) });
  const friend = await world.visit(link, { ignoreHTTPSErrors: true, viewport: { width: 390, height: 780 } });
  await friend.getByLabel("Your name").waitFor();
  await shot(friend, "7-invited");
  await visitAsGuest(friend, "Bob");
  await expect(message(friend, "Is anybody here?")).toBeVisible();
  await say(friend, "I am, from my phone.");
  await expect(message(page, "from my phone")).toBeVisible();
  await shot(friend, "8-answered");
});
