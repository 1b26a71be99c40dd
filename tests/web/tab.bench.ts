// `make web-bench`: what a tab carries, beside two daemons and beside a page that only sends bytes. Rounds alternate.
//
// That page does what PairDrop and its kin do: chunks of 64 kB, a word from the receiver after each megabyte (`paced`), all kept in
// memory, nothing verified. `streamed` waits for no word, and is what the browser's channel gives at most.

import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Page } from "@playwright/test";
import { type Native, Program } from "./programs";
import { agree, button, press } from "./steps";
import { MIB, Profile, finished, generate, serve, share } from "./tabs";
import { section, test } from "./world";

const [mib, rounds] = [Number(process.env.ROCKPOOL_TAB_MIB || 128), 3];

function installDataChannel() {
  const folder = resolve(".build/node-datachannel");
  mkdirSync(folder, { recursive: true });
  copyFileSync("tests/interop/node-datachannel/package.json", join(folder, "package.json"));
  execFileSync("npm", ["install", "--silent"], { cwd: folder });
  return join(folder, "node_modules/node-datachannel");
}

/** Milliseconds from the first byte to the last. */
async function plain(page: Page, library: string, pageSends: boolean, path: string, mode: string) {
  await page.setContent("<input type=file>");
  await page.locator("input").setInputFiles(path);
  const role = pageSends ? ["receive", `${path}.plain`] : ["send", path];
  const other = new Program(process.execPath, ["tests/web/plain.mjs", library, ...role, String(mib * MIB), mode]);
  const link = await page.evaluateHandle(async () => {
    const connection = new RTCPeerConnection();
    const channel = connection.createDataChannel("plain");
    await connection.setLocalDescription();
    return { connection, channel };
  });
  other.process.stdin!.write(`${JSON.stringify(await link.evaluate((it) => it.connection.localDescription!.sdp))}\n`);
  const answer = JSON.parse(await other.says(/(\{.*\})\n/));
  const ms = await link.evaluate(
    async ({ connection, channel }, { answer, pageSends, paced }) => {
      const [CHUNK, PARTITION] = [64_000, 1_024_000];
      const next = (event: string) => new Promise((come) => channel.addEventListener(event, come, { once: true }));
      const file = document.querySelector("input")!.files![0];
      await Promise.all([next("open"), connection.setRemoteDescription(answer)]);
      const began = performance.now();
      channel.bufferedAmountLowThreshold = PARTITION;
      if (pageSends) {
        for (let at = 0; at < file.size; at += PARTITION) {
          const partition = await file.slice(at, at + PARTITION).arrayBuffer();
          for (let sent = 0; sent < partition.byteLength; sent += CHUNK)
            channel.send(partition.slice(sent, sent + CHUNK));
          if (paced || at + PARTITION >= file.size) await next("message");
          else if (channel.bufferedAmount > PARTITION) await next("bufferedamountlow");
        }
      } else {
        const chunks: ArrayBuffer[] = [];
        channel.send("more");
        await new Promise((all) => {
          channel.onmessage = ({ data }) => {
            const done = chunks.push(data) * CHUNK;
            if (done >= file.size) all(null);
            else if (paced && done % PARTITION === 0) channel.send("more");
          };
        });
      }
      connection.close();
      return performance.now() - began;
    },
    { answer, pageSends, paced: mode === "paced" },
  );
  await other.kill();
  return ms;
}

async function intoTab(page: Page, name: string) {
  await press(page, `Download ${name}`);
  const began = Date.now();
  await page.waitForFunction((name) => document.querySelector(`[aria-label="Save ${name}"]`), name, {
    polling: 50,
    timeout: 0,
  });
  const ms = Date.now() - began;
  await finished(page, name);
  // So that the next one has a single seeder, too.
  await press(page, `Delete ${name}`);
  await agree(page, "Delete");
  await button(page, `Download ${name}`).waitFor();
  return ms;
}

async function intoDaemon(device: Native, offer: string): Promise<number> {
  const { elapsed_ms, paths } = await device.run("get", offer, "--to", device.folder);
  rmSync(paths[0]);
  return elapsed_ms;
}

test("transfers", async ({ world }) => {
  test.setTimeout(0);
  const library = installDataChannel();
  await serve(world);
  const [ann, bob] = await world.pool("ann", "bob");
  const one = await (await Profile.launch(world, "one")).visit(ann, "Gus");
  const other = await world.visit("about:blank");
  await section(one, "Files");
  const rates = new Map<string, number[]>();
  function note(what: string, ms: number) {
    rates.set(what, [...(rates.get(what) ?? []), Math.round((mib * MIB * 8) / ms / 1000)]);
    console.log(`  ${what}: ${(ms / 1000).toFixed(1)} s`);
  }
  for (let round = 1; round <= rounds; round++) {
    const [down, up] = await Promise.all(
      ["down", "up"].map((it) => generate(join(world.folder, `${it}${round}`), mib)),
    );
    const offer = await ann.run("send", down);
    note("daemon to tab", await intoTab(one, offer.name));
    note("daemon to daemon", await intoDaemon(bob, offer.id));
    const began = Date.now();
    const shared = await share(one, up, bob);
    note("hashing in the tab", Date.now() - began);
    note("tab to daemon", await intoDaemon(bob, shared));
    for (const mode of ["paced", "streamed"]) {
      note(`node-datachannel to plain page, ${mode}`, await plain(other, library, false, down, mode));
      note(`plain page to node-datachannel, ${mode}`, await plain(other, library, true, down, mode));
    }
    [down, `${down}.plain`, up].forEach((path) => rmSync(path));
  }
  console.log(`\n${mib} MiB, Chromium ${world.browser.version()}; Mbit/s, median (least .. most) of ${rounds}`);
  for (const [what, all] of rates) {
    all.sort((a, b) => a - b);
    console.log(`| ${what} | ${all[all.length >> 1]} (${all[0]} .. ${all.at(-1)}) |`);
  }
});
