// Delivery marks, read marks and typing indicators on the page.

import type { Page } from "@playwright/test";
import { isIn } from "./steps";
import { expect, inspect, message, openSection, say, test } from "./world";

const mark = (page: Page, words: string) => message(page, words).getByRole("img");
const composer = (page: Page) => page.getByRole("textbox", { name: "Message", exact: true });

test("leaving the pool and deleting the account say what they strand", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("close");
  await ann.daemon!.ended;
  const page = await world.pageOf(bob);
  await say(page, "Goodbye");
  await expect(mark(page, "Goodbye")).toHaveAccessibleName("Only on this device");
  await openSection(page.getByRole("link", { name: "Settings" }));
  await page.getByRole("button", { name: /^Leave/ }).click();
  await expect(page.getByRole("dialog")).toContainText("will not be delivered: 1.");
  await page.getByRole("button", { name: "Cancel" }).click();
  await openSection(page.getByRole("link", { name: "Account" }));
  await page.getByRole("button", { name: "Delete my account" }).click();
  await expect(page.getByRole("dialog")).toContainText(/will not be delivered: 1\..*mailbox is deleted/);
});

test("a message shows how far it has come, and leaving with an undelivered one asks first", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  await bob.run("close");
  await bob.daemon!.ended;
  await ann.run("pool", "create", "cove");
  const page = await world.pageOf(ann);

  await say(page, "Ferry cancelled");
  await expect(mark(page, "Ferry")).toHaveAccessibleName("Only on this device");
  await expect(page.getByText("1 message is only on this device")).toBeVisible();
  await inspect(page, "local");
  await page.getByRole("group", { name: "Your pools" }).getByRole("button", { name: "cove" }).click();
  await expect(page.getByRole("dialog")).toContainText("cannot be delivered until you open this pool again");
  await page.getByRole("button", { name: "Cancel" }).click();

  await bob.open();
  await expect(mark(page, "Ferry")).toHaveAccessibleName("Delivered to bob");
  await expect(page.getByText("1 message is only on this device")).toBeHidden();
  const bobs = await world.pageOf(bob);
  await expect(mark(page, "Ferry")).toHaveAccessibleName("Read by bob");
  await expect(mark(bobs, "Ferry")).toHaveCount(0);
  await composer(bobs).fill("Oh no");
  await expect(page.getByText("Bob is typing")).toBeVisible();
  await composer(bobs).press("Enter");
  await expect(page.getByText("Bob is typing")).toBeHidden();

  await openSection(bobs.getByRole("link", { name: "Account" }));
  await bobs.getByRole("checkbox", { name: "Tell others when I have read" }).uncheck();
  await expect.poll(() => bob.run("privacy")).toEqual({ read_marks: false, typing: true });
  await inspect(bobs, "privacy");
  await openSection(bobs.getByRole("link", { name: "Talk" }));
  await say(page, "Take the bus");
  await expect(message(bobs, "Take the bus")).toBeVisible();
  await say(page, "It leaves at six");
  await expect(mark(page, "at six")).toHaveAccessibleName("Delivered to bob");
  await expect(mark(page, "Take the bus")).toHaveAccessibleName("Delivered to bob");
  await composer(bobs).fill("Fine");
  await expect(page.getByText("Bob is typing")).toBeVisible();
  await inspect(page, "marks");

  await message(page, "Ferry").press("Enter");
  await page.getByRole("menuitem", { name: "Who has it" }).press("Enter");
  await expect(page.getByRole("dialog").getByRole("listitem")).toHaveText(/Bob laptop\s*Read/);
  await inspect(page, "details");
});

test("an announcement says that its text is still to come, or was edited since", async ({ world }) => {
  const [ann] = await world.pool("ann");
  const bob = await world.person("bob");
  await bob.fed(await ann.invite(), "pool", "join", "-");
  const { id } = await ann.run("announce", "We meet on Friday");
  expect(await ann.run("edit", id, "We meet on Saturday")).toMatchObject({ edited_since_announced: true });
  await ann.run("close");
  await ann.daemon!.ended;

  await bob.open();
  await expect.poll(() => bob.run("announcements")).toMatchObject([{ id, text: null }]);
  const page = await world.pageOf(bob);
  const pinned = page.getByRole("button", { name: /^Pinned:/ });
  await expect(pinned).toContainText("text has not arrived yet");
  await ann.open();
  await expect(pinned).toContainText(/Friday\s*\(edited since\)/);
});

test("a message in the mailbox says so, and leaving does not ask", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  await bob.run("close");
  await bob.daemon!.ended;
  await ann.run("pool", "settings", "reef", "--mailbox", "on");
  await ann.run("pool", "create", "cove");
  const page = await world.pageOf(ann);
  await say(page, "Ferry cancelled");
  await expect(mark(page, "Ferry")).toHaveAccessibleName("In the pool's mailbox");
  await expect(page.getByText("1 message is only on this device")).toBeHidden();
  await inspect(page, "mailbox");
  await page.getByRole("group", { name: "Your pools" }).getByRole("button", { name: "cove" }).click();
  await isIn(page, "cove");
});
