// A tab whose old history has left IndexedDB and memory.

import type { Event } from "../../peer/page/api";
import { summarizeBacklog } from "../../peer/page/shell/backlog";
import { visitAsGuest } from "./steps";
import { exportStorage, importStorage } from "./storage";
import { guestLink, serve } from "./tabs";
import { expect, message, say, test } from "./world";

test("a tab reads and deletes packed messages with nobody else online, and fetches damaged ones again", async ({
  world,
}) => {
  const url = await serve(world);
  const [ann] = await world.pool("ann");
  const said = [];
  for (let number = 0; number < 40; number++) said.push(await ann.run("say", `note ${number}. ${"潮".repeat(1_500)}`));
  const page = await world.visit(await guestLink(world, ann));
  await visitAsGuest(page, "Gus");
  await expect(message(page, "note 39.")).toBeAttached();
  await ann.run("retract", said[3].id);
  await ann.run("say", "one fewer");
  await expect(message(page, "one fewer")).toBeAttached();
  // Writes are in order, and this one is durable before it is sent.
  await say(page, "all here");
  await ann.daemon!.says(/all here/);
  await ann.run("close");

  await page.goto("about:blank");
  const { databases, files } = await exportStorage(page.context(), url);
  const [file, packed] = Object.entries(files).find(([name]) => name.startsWith("log-"))!;
  expect(packed.length).toBeGreaterThan(160_000);
  expect(databases.find(({ name }) => name === "rockpool")!.version, "earlier releases must refuse it").toBe(2);
  await page.goto(url);
  await page.getByRole("button", { name: "Search" }).click();
  await page.getByRole("searchbox").fill("note");
  await page.keyboard.press("Enter");
  await expect(page.getByText("39 results")).toBeVisible();

  await page.goto("about:blank");
  await importStorage(page.context(), url, { databases: [], files: { [file]: "" }, local: {} });
  await page.goto(url);
  await expect(page.getByText(/history is damaged/).first()).toBeVisible();
  await ann.open("reef");
  await page.reload();
  await expect(message(page, "note 39.")).toBeAttached();
  await say(page, "all back");
  await ann.daemon!.says(/all back/);
});

test("a backlog's events become one summary, but own messages and retractions pass", async () => {
  const heard: string[] = [];
  const hear = summarizeBacklog(
    ({ event }) => heard.push(event),
    () => true,
  );
  for (let number = 0; number < 5_000; number++) hear({ event: "offer" } as Event);
  hear({ event: "message", this_device: true } as Event);
  hear({ event: "retracted", message: "" });
  await expect.poll(() => heard.slice(1_000)).toEqual(["message", "retracted", "skipped"]);
});
