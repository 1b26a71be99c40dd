// Has the release in $ROCKPOOL_BIN_DIR fill a tab, and stores it with its cluster in $ROCKPOOL_RECORD_TO.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Message, TabAnswers } from "./releases";
import { storeFiles } from "./releases.files";
import { askToLink, isIn, press } from "./steps";
import { exportStorage } from "./storage";
import { digest, finished, serve } from "./tabs";
import { type World, expect, message, say, section, test } from "./world";

/** Login sessions end after 30 unused days, and a fixture has to work for years. */
async function extendSessions(world: World): Promise<void> {
  const target = await world.node().says(/psql "([^"]+)"/);
  const statement = "UPDATE meta.sessions SET refresh_expires_at = '2200-01-01', access_expires_at = now()";
  const env = { ...process.env, PGPASSFILE: join(world.node().data, "pgpass") };
  execFileSync("psql", ["-X", "-v", "ON_ERROR_STOP=1", target, "-c", statement], { env });
}

test("a tab with an identity, a history, offers and downloads", async ({ world }) => {
  const to = process.env.ROCKPOOL_RECORD_TO;
  if (!to) throw new Error("ROCKPOOL_RECORD_TO names no folder: run make release-fixtures");
  const origin = await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.visit(origin);
  await bob.run("device", "confirm", "--yes", await askToLink(page, "tab"));
  await isIn(page);
  await say(page, "written in the tab");
  await ann.daemon?.says(/written in the tab/);
  const edited = (await ann.run("say", "low tide at five")) as { id: string };
  await ann.run("edit", edited.id, "low tide at six");
  await ann.run("retract", ((await ann.run("say", "this one is retracted")) as { id: string }).id);
  await ann.run("whisper", "bob/tab", "whispered to the tab");
  await ann.run("say", "ümlauts, 潮 and 🦀");

  const history = ((await ann.run("history")) as Message[]).filter((it) => !it.retracted);
  for (const { text } of history) await expect(message(page, text)).toBeVisible();
  const source = join(world.folder, "chart.bin");
  writeFileSync(source, randomBytes(20_000));
  await ann.run("send", source);
  await section(page, "Files");
  await press(page, "Download chart.bin");
  await finished(page, "chart.bin");
  await page.goBack();
  await storeFiles(page, ann);

  const context = page.context();
  await page.close();
  writeFileSync(join(world.folder, "storage.json"), JSON.stringify(await exportStorage(context, origin)));
  for (const device of [ann, bob]) await device.run("close");
  await extendSessions(world);
  await world.node().kill("SIGTERM");
  const anonymous = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner"];
  const contents = ["-C", world.folder, "node", "ann", "storage.json"];
  execFileSync("tar", ["--sparse", ...anonymous, "-czf", resolve(to, "tab.tar.gz"), ...contents]);
  const answers: TabAnswers = {
    deviceId: history[0].device_id,
    texts: history.map((it) => it.text),
    download: { name: "chart.bin", sha256: await digest(source) },
    hasFiles: true,
  };
  writeFileSync(join(to, "tab.json"), `${JSON.stringify(answers, null, 2)}\n`);
});
