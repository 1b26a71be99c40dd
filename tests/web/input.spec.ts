// One invite link for every front end, pasted as it arrives by mail, and Unicode folding in the page.

import { chooseCluster, isIn, submit, visitAsGuest } from "./steps";
import { serve } from "./tabs";
import { PASSWORD, expect, say, test } from "./world";

test("the terminal's invite link works in a browser and, wrapped by mail, on a device's page", async ({ world }) => {
  const site = await serve(world);
  const [ann] = await world.pool("ann");
  await ann.run("profile", "--name", "Änne");
  const link = async () => ((await ann.run("pool", "invite", "reef")) as { web_link: string }).web_link;

  const tab = await world.visit(await link());
  await expect(tab.getByText("Then you are in the pool that you were invited to")).toBeVisible();
  expect(tab.url()).toBe(`${site}?account#/talk`);
  await submit(tab, { "Login name": "kim", Password: PASSWORD }, "Create account");
  await expect(tab.getByText("recovery key").first()).toBeVisible();

  await ann.run("pool", "settings", "reef", "--guests", "yes");
  const page = await world.pageOf(world.device("gus"));
  await chooseCluster(page, `Join us: <${(await link()).replace(/.{72}/g, "$&> ")}>.`);
  await visitAsGuest(page, "Gus");
  await isIn(page, "reef");

  await say(page, "hello @nobody.");
  await expect(page.getByText("Nobody was notified by @nobody.")).toBeVisible();
  await page.keyboard.insertText("请@ANNE");
  await expect(page.getByRole("option")).toContainText("@ann");
});
