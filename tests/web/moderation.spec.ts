// Conversations with one person, blocking, muting and moderation.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import type { Native } from "./programs";
import { agree, button, press } from "./steps";
import { expect, inspect, message, say, section, test } from "./world";

const heard = async (device: Native, words: string) =>
  JSON.parse(await device.daemon!.says(new RegExp(`^(\\{"event":"message".*${words}.*)\\n`, "m")));

async function act(page: Page, words: string, action: string) {
  await message(page, words).press("Enter");
  await page.getByRole("menuitem", { name: action, exact: true }).click();
}

test("each person's whispers have a conversation of their own", async ({ world }) => {
  const [ann, bob, cy] = await world.pool("ann", "bob", "cy");
  const page = await world.pageOf(ann);
  const box = page.getByRole("textbox", { name: "Message", exact: true });
  await cy.run("say", "For all");
  await expect(message(page, "For all")).toBeVisible();
  await bob.run("whisper", "ann", "From Bob");
  await box.fill("A draft for all");
  await press(page, "Whispers with Bob");
  await expect(page.getByRole("article")).toContainText(["From Bob"]);

  await test.step("nothing written there reaches the pool", async () => {
    await expect(box).toHaveValue("");
    await message(page, "From Bob").press("r");
    await box.press("Escape");
    await box.press("Escape");
    await say(page, "Just between us");
    expect((await heard(bob, "between us")).whispered_to).toBe("bob");
  });

  await cy.run("whisper", "ann", "From Cy");
  await expect(button(page, "Whispers with Cy (new)")).toBeVisible();
  await expect(page.getByRole("article")).toHaveText([/From Bob/, /between us/]);
  await inspect(page, "thread");
  await press(page, "Whispers with Cy (new)");
  await expect(page.getByRole("article")).toHaveText([/From Cy/]);
  await expect(button(page, "Whispers with Cy")).toBeVisible();
  await press(page, "Everybody");
  await expect(box).toHaveValue("A draft for all");
  await expect(page.getByRole("article")).toHaveCount(4);
});

test("muting, blocking and deleting spam", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.pageOf(ann);
  await bob.run("say", "Buy shells");

  await test.step("a muted person is shown, but notifies nobody", async () => {
    await act(page, "Buy shells", "Mute bob");
    await expect.poll(() => ann.run("mute")).toMatchObject({ muted: ["bob"] });
    await bob.run("say", "@ann look");
    expect(await heard(ann, "look")).toMatchObject({ muted: true });
    await expect(message(page, "@ann look")).toBeVisible();
    expect(ann.daemon!.said).not.toContain('"event":"notice"');
    await ann.run("mute", "@Bob", "--undo");
  });

  await test.step("a blocked person is hidden everywhere, also after a restart", async () => {
    await act(page, "Buy shells", "Block bob");
    await agree(page, "Block");
    await expect(page.getByRole("article")).toHaveCount(0);
    writeFileSync(join(bob.folder, "prices.txt"), "1");
    await bob.run("send", join(bob.folder, "prices.txt"));
    await bob.run("whisper", "ann", "Cheap shells");
    await bob.run("say", "Last chance");
    await expect.poll(async () => (await ann.run("status")).messages).toBe(3);
    expect(ann.daemon!.said).not.toMatch(/prices|Cheap|Last chance/);
    expect(await ann.run("offers")).toEqual([]);
    await ann.run("close");
    await ann.daemon!.ended;
    expect(JSON.stringify(await ann.run("history", "--pool", "reef"))).not.toContain("shells");
    await ann.open();
    expect(JSON.stringify(await ann.run("history"))).not.toContain("shells");
    await page.reload();
    await section(page, "People");
    await page.getByRole("button", { name: /@bob/ }).click();
    await inspect(page, "blocked");
    await press(page, "Unblock bob");
    await section(page, "Talk");
    await expect(message(page, "Cheap shells")).toBeVisible();
    await expect(page.getByRole("group", { name: "prices.txt" })).toBeVisible();
  });

  await test.step("an owner deletes spam once the pool allows it", async () => {
    const { id } = await heard(bob, "Last chance");
    expect(await ann.start("retract", id).ended).toBe(4);
    expect(await bob.start("moderation", "on").ended).toBe(4);
    expect(await ann.start("block", "ann").ended).toBe(2);
    expect(await ann.start("block", "nobody").ended).toBe(3);
    await section(page, "Settings");
    await press(page, "Turn moderation on");
    await expect.poll(() => bob.run("moderation")).toMatchObject({ admins_delete: true });
    await inspect(page, "setting");
    await section(page, "Talk");
    await message(page, "Last chance").press("Enter");
    await expect(page.getByRole("menuitem", { name: "Delete for everybody" })).toBeVisible();
    await inspect(page, "menu");
    await page.getByRole("menuitem", { name: "Delete for everybody" }).click();
    await agree(page, "Delete");
    await bob.daemon!.says(new RegExp(`"event":"retracted","message":"${id}"`));
    await ann.run("retract", (await ann.run("offers"))[0].short_id);
    await expect.poll(() => bob.run("offers")).toEqual([]);
  });
});
