// The storage of every release's tab opens whole in today's.

import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { Message, TabAnswers } from "./releases";
import { checkFilesAlone, checkFilesTogether } from "./releases.files";
import { isIn } from "./steps";
import { type OriginStorage, importStorage } from "./storage";
import { digest, save, serve } from "./tabs";
import { expect, message, say, section, test } from "./world";

const RELEASES = process.env.ROCKPOOL_RELEASES ?? "tests/releases";
const withTab = readdirSync(RELEASES).filter((release) => existsSync(join(RELEASES, release, "tab.json")));
if (!withTab.length) throw new Error(`no release in ${RELEASES} has a tab`);

const readJson = (path: string): unknown => JSON.parse(readFileSync(path, "utf8"));

const BUILDS_BETWEEN_RELEASES = ["1adc512", "1a32438", "693f308", "f594f69", "1906275"];

for (const release of withTab) {
  const tag = BUILDS_BETWEEN_RELEASES.includes(release) ? ["@long"] : [];
  test(`the tab of ${release} keeps its identity, history and downloads`, { tag }, async ({ world }) => {
    const expected = readJson(join(RELEASES, release, "tab.json")) as TabAnswers;
    const archive = join(RELEASES, release, "tab.tar.gz");
    execFileSync("tar", ["--no-same-owner", "--warning=no-timestamp", "-xpzf", archive, "-C", world.folder]);
    const origin = await serve(world);
    // Tall enough for the whole conversation, of which the page renders only what is in view.
    const context = await world.browser.newContext({ viewport: { width: 1200, height: 3000 } });
    await importStorage(context, origin, readJson(join(world.folder, "storage.json")) as OriginStorage);

    // No other device runs yet, so all of this comes from the tab's own storage.
    const page = world.watch(await context.newPage());
    // Without a folder picker, the page saves a folder's files one by one.
    await page.addInitScript(() => delete window.showDirectoryPicker);
    await page.goto(origin);
    await isIn(page);
    await expect(page.getByRole("article")).toContainText(expected.texts);
    await expect(message(page, "this one is retracted")).toHaveCount(0);
    if (expected.hasFiles) await checkFilesAlone(page);
    await section(page, "Files");
    expect(await digest(await save(page, expected.download.name))).toBe(expected.download.sha256);

    const ann = world.device("ann");
    await ann.run("server", "add", await world.node().address());
    await ann.open();
    await page.goBack();
    await say(page, "written after the upgrade");
    await ann.daemon?.says(/written after the upgrade/);
    const history = (await ann.run("history")) as Message[];
    expect(history.find((it) => it.text === "written after the upgrade")?.device_id).toBe(expected.deviceId);
    await ann.run("say", "and an answer");
    await expect(message(page, "and an answer")).toBeVisible();
    if (expected.hasFiles) await checkFilesTogether(page, ann);
  });
}
