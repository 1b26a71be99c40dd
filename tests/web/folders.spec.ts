// Picking files, updating a download, the sender's view and the transfer settings on the page of `rockpool web`.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { expect, section, test } from "./world";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const card = (page: Page, list: string, name: string) =>
  page.getByRole("region", { name: list }).getByRole("group", { name, exact: true });

function writeFolder(folder: string, files: Record<string, string>) {
  mkdirSync(folder, { recursive: true });
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content);
  return folder;
}

test("picked files arrive, the sender sees it, and a new version updates them", async ({ world }) => {
  const [ann, ben] = await world.pool("ann", "ben");
  const trip = writeFolder(join(ann.folder, "trip"), { "a [1].jpg": "one", "b.raw": "two" });
  await ann.run("send", trip);
  const page = await world.pageOf(ben);
  await section(page, "Files");
  await button(page, "Contents of trip").click();
  await button(page, "Pick files").click();
  await page.getByRole("checkbox", { name: "trip/a [1].jpg" }).check();
  await button(page, "Download").click();
  await expect(card(page, "Downloads", "trip")).toContainText("Finished");
  const [{ to }] = (await ben.run("downloads")) as { to: string }[];
  const picture = () => readFileSync(join(to, "trip/a [1].jpg"), "utf8");
  expect([picture(), existsSync(join(to, "trip/b.raw"))]).toEqual(["one", false]);

  const anns = await world.pageOf(ann);
  await section(anns, "Files");
  await expect(card(anns, "On offer", "trip")).toContainText("is done");

  const { id } = (await ann.run("send", writeFolder(trip, { "a [1].jpg": "edited" }))) as { id: string };
  await ben.daemon!.says(new RegExp(id));
  await expect(card(page, "On offer", "trip")).toHaveCount(1);
  await expect(button(page, "Download trip")).toBeVisible();
  await button(page, "Contents of trip").click();
  await page.getByLabel("Update my earlier download").check();
  await button(page, "Download").click();
  await expect.poll(picture).toBe("edited");
});

test("limits and accepted devices are set on the page", async ({ world }) => {
  const [ann, ben] = await world.pool("ann", "ben");
  const page = await world.pageOf(ben);
  await section(page, "Files");
  await page.getByText("Transfer settings").click();
  await page.getByLabel("Upload limit, MB/s").fill("0.001");
  await button(page, "Set limits").click();
  await expect(page.getByRole("alert").filter({ hasText: "lowest limit" })).toBeVisible();
  await page.getByLabel("Upload limit, MB/s").fill("2.5");
  await button(page, "Set limits").click();
  await expect.poll(() => ben.run("limit")).toMatchObject({ upload_bytes_per_second: 2_500_000 });

  await button(page, "Accept its offers").click();
  await expect(button(page, "Stop accepting")).toBeVisible();
  await ann.run("send", writeFolder(join(ann.folder, "scans"), { "1.pdf": "scan" }));
  await expect(card(page, "Downloads", "scans")).toContainText("Finished");
  await button(page, "Stop accepting").click();
  await expect.poll(() => ben.run("accept")).toMatchObject({ accepted: [] });
});
