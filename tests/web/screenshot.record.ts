// Stages the conversation in docs/images/app.png. See screenshot.config.ts.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { draw } from "./pictures";
import { press } from "./steps";
import { expect, message, say, test } from "./world";

test("the README's screenshot", async ({ world }, info) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const anns = await world.pageOf(ann, { viewport: { width: 1000, height: 720 } });
  const bobs = await world.pageOf(bob);
  await say(anns, "Low tide is at **07:40** on Saturday. Shall we meet at the slipway?");
  await message(bobs, "Low tide").press("Enter");
  await bobs.getByRole("menuitem", { name: "👍" }).click();

  const photos = ["bay.jpg", "shore.jpg"].map((name) => join(bob.folder, name));
  for (const [index, path] of photos.entries())
    writeFileSync(path, await draw(bobs, "image/jpeg", 600 + 300 * index, 800));
  await bobs.getByLabel("Share files").setInputFiles(photos);
  await bobs.getByLabel("Caption").fill("Yes! This was last week.");
  await press(bobs.getByRole("dialog"), "Share");
  await expect(anns.getByRole("img", { name: "shore.jpg" })).toBeVisible();
  await say(anns, "Lovely, see you there :wave:");
  await expect(message(anns, "Lovely").locator('[data-state="read"]')).toBeVisible();

  await anns.screenshot({ path: join(info.config.rootDir, "../../docs/images/app.png") });
});
