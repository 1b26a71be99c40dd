// A person's history on a new device, and attachments as messages.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { agree, askToLink, isIn } from "./steps";
import { serve } from "./tabs";
import { expect, inspect, message, say, test } from "./world";

test("a new phone has the old one's whispers, files, blocks and read position, and edits what it wrote", async ({
  world,
}) => {
  const url = await serve(world);
  const [ann, bob, cy] = await world.pool("ann", "bob", "cy");
  const letter = join(world.folder, "letter.txt");
  writeFileSync(letter, "dear bob");
  await cy.run("say", "buy now");
  await bob.run("block", "cy");
  await ann.run("whisper", "bob", "tea at five?");
  const offer = await ann.run("whisper", "bob", "--file", letter);
  await bob.daemon!.says(/letter\.txt/);
  await bob.run("get", offer.id, "--to", bob.folder);
  const old = await bob.run("whisper", "ann", "with plesure");
  await ann.run("close");

  const page = await world.visit(url);
  await bob.run("device", "confirm", "--yes", await askToLink(page));
  await isIn(page);
  await expect(message(page, "tea at five?")).toBeVisible();
  await expect(message(page, "buy now")).toBeHidden();
  await page
    .getByRole("group", { name: "letter.txt", exact: true })
    .getByRole("button", { name: /^Download/ })
    .click();
  await expect(page.getByText("letter.txt has arrived.")).toBeVisible();

  // What the phone has shown is not new on the old device's page, unlike what follows.
  await page.goto("about:blank");
  await ann.open();
  await ann.run("send", letter, "--caption", "for all");
  await ann.run("say", "and more");
  await bob.daemon!.says(/and more/);
  const desk = await world.pageOf(bob);
  await expect(desk.getByRole("main")).toContainText(/with plesure.*New.*for all.*and more/s);
  await desk.close();

  await bob.run("device", "revoke", old.device, "--yes");
  await page.goto(url);
  await expect(async () => {
    await message(page, "with plesure").press("e");
    await expect(page.getByRole("textbox").last()).toHaveValue("with plesure", { timeout: 500 });
  }).toPass();
  await page.getByRole("textbox").last().fill("with pleasure");
  await page.keyboard.press("Enter");
  await ann.daemon!.says(/with pleasure/);
  await say(page, "from the phone");
  const avatar = (words: string) => message(page, words).locator(".ui-avatar");
  await expect(avatar("from the phone")).toHaveAttribute(
    "style",
    (await avatar("with pleasure").getAttribute("style"))!,
  );
  await message(page, "with pleasure").press("Enter");
  await page.getByRole("menuitem", { name: "Delete", exact: true }).click();
  await agree(page, "Delete");
  await ann.daemon!.says(/"event":"retracted"/);
});

test("an attachment has a mark, is found and edited like a message, and a date leads to it", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  writeFileSync(join(world.folder, "plan.txt"), "row");
  await ann.run("send", join(world.folder, "plan.txt"), "--caption", "@bob the tide table");
  const [anns, bobs] = [await world.pageOf(ann), await world.pageOf(bob)];
  const row = anns.getByRole("group", { name: /^Shared by/ });
  await expect(row.getByRole("img", { name: "Read by bob" })).toBeVisible();
  await row.press("e");
  await anns.getByRole("textbox").last().fill("the ferry table");
  await anns.keyboard.press("Enter");
  await expect(bobs.getByRole("group", { name: /^Shared by/ })).toContainText(/the ferry table.*\(edited\)/s);
  await inspect(anns, "attachment");

  await say(bobs, "thanks\n".repeat(80));
  await bobs.getByRole("button", { name: "Search" }).click();
  await bobs.getByLabel("Mentions me").check();
  await expect(bobs.getByText("1 result")).toBeVisible();
  await inspect(bobs, "search");
  await bobs.getByRole("button", { name: "Show in the conversation" }).click();
  await expect(bobs.getByRole("group", { name: /^Shared by/ })).toBeFocused();
  await bobs.getByLabel("Date").fill("2020-01-01");
  await bobs.getByRole("button", { name: "Go to date" }).click();
  await expect(bobs.getByRole("group", { name: /^Shared by/ })).toBeFocused();
  writeFileSync(join(world.folder, "map.txt"), "north");
  await ann.run("send", join(world.folder, "map.txt"));
  await ann.run("say", "and this");
  await expect(bobs.getByRole("button", { name: "2 new messages" })).toBeVisible();
});

test("a file that somebody sends again leaves the first message in place", async ({ world }) => {
  const [ann, bob, cy] = await world.pool("ann", "bob", "cy");
  const [page, map] = [await world.pageOf(cy), join(world.folder, "map.txt")];
  writeFileSync(map, "north");
  await ann.run("send", map, "--caption", "the way there");
  await expect(page.getByText("the way there")).toBeVisible();
  await bob.run("send", map, "--caption", "and back");
  const cards = page.getByRole("group", { name: "map.txt", exact: true });
  await expect(cards).toHaveText([/the way there/, /and back/]);
  await page.reload();
  await expect(cards).toHaveText([/the way there/, /and back/]);
});

test("a new phone counts as new only what the old one has not read", async ({ world }) => {
  const url = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("say", "seen before");
  const [anns, desk] = [await world.pageOf(ann), await world.pageOf(bob)];
  await expect(anns.getByRole("img", { name: "Read by bob" })).toBeVisible();
  await desk.close();
  await ann.run("say", "still unseen");
  const page = await world.visit(url);
  await page.evaluate(() => {
    Object.defineProperties(document, { hidden: { value: true }, visibilityState: { value: "hidden" } });
    document.dispatchEvent(new Event("visibilitychange"));
  });
  await bob.run("device", "confirm", "--yes", await askToLink(page));
  await expect(page.getByRole("main")).toContainText(/seen before.*New messages.*still unseen/s);
  await expect(page).not.toHaveTitle(/\(2\)/);
});
