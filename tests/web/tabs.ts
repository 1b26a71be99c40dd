// Tabs as devices, also in a Chromium of their own: with a profile on disk, and processes to weigh, stop and kill.

import { createCipheriv, createHash, randomBytes } from "node:crypto";
import { createReadStream, readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type BrowserContext, type Page, chromium } from "@playwright/test";
import type { Native } from "./programs";
import { button, isIn, press, visitAsGuest } from "./steps";
import { type World, expect, test } from "./world";

export const MIB = 1 << 20;
const IDLE_MIB_MAX = 176;

/** Starts the node with its listener for browsers, and answers that address. */
export const serve = (world: World, ...flags: string[]) =>
  world.node("--web", "127.0.0.1:0", ...flags).says(/for browsers +(\S+)\s/);

/** A link with which a guest joins the owner's pool. */
export async function guestLink(world: World, owner: Native) {
  await owner.run("pool", "settings", "reef", "--guests", "yes");
  return `${await serve(world)}#/invite/${(await owner.invite()).split("/invite/")[1]}`;
}

export class Profile {
  private constructor(
    private world: World,
    private context: BrowserContext,
  ) {}

  /** Without leave to use the camera, so it hides its addresses behind mDNS names as it does for people. */
  static async launch(world: World, name: string) {
    const { executablePath, args } = test.info().project.use.launchOptions!;
    const options = { executablePath, args: args!.filter((it) => !it.includes("fake")) };
    return new Profile(world, await chromium.launchPersistentContext(join(world.folder, name), options));
  }

  async open(url: string) {
    const page = this.world.watch(
      this.context.pages().find((it) => it.url() === "about:blank") ?? (await this.context.newPage()),
    );
    await page.goto(url);
    return page;
  }

  async visit(owner: Native, name: string) {
    const page = await this.open(await guestLink(this.world, owner));
    await visitAsGuest(page, name);
    return page;
  }

  async comeBack() {
    const page = await this.open(await serve(this.world));
    await isIn(page);
    return page;
  }

  /** Process ids: of the tabs (`renderer`), or all. */
  async processes(type?: string) {
    const session = await this.context.browser()!.newBrowserCDPSession();
    const { processInfo } = await session.send("SystemInfo.getProcessInfo");
    return processInfo.filter((it) => !type || it.type === type).map((it) => it.id);
  }
}

export function signal(processes: number[], signal: NodeJS.Signals) {
  for (const id of processes) if (status(id)) process.kill(id, signal);
}

function status(id: number) {
  try {
    return readFileSync(`/proc/${id}/status`, "utf8");
  } catch {
    return "";
  }
}

/** The most MiB that one of these processes has had during `work`: all that is resident but the browser's own program files. */
export async function weigh(page: Page, processes: number[], work: () => Promise<unknown>) {
  const mib = (id: number) =>
    [...status(id).matchAll(/Rss(?:Anon|Shmem):\s+(\d+)/g)].reduce((sum, [, kib]) => sum + Number(kib) / 1024, 0);
  // Loading leaves several copies of the WebAssembly as garbage, which is not the work's.
  await expect.poll(() => page.requestGC().then(() => Math.max(...processes.map(mib)))).toBeLessThan(IDLE_MIB_MAX);
  let peak = 0;
  const looking = setInterval(() => (peak = Math.max(peak, ...processes.map(mib))), 50);
  await work().finally(() => clearInterval(looking));
  expect(peak, "something was weighed").toBeGreaterThan(0);
  return Math.round(peak);
}

/** Writes a file of bytes that repeat nowhere. */
export async function generate(path: string, mib: number) {
  const [noise, zeros] = [createCipheriv("aes-128-ctr", randomBytes(16), randomBytes(16)), Buffer.alloc(MIB)];
  await writeFile(
    path,
    (function* () {
      for (let done = 0; done < mib; done++) yield noise.update(zeros);
    })(),
  );
  return path;
}

export async function digest(path: string) {
  const hash = createHash("sha256");
  for await (const piece of createReadStream(path, { highWaterMark: MIB })) hash.update(piece);
  return hash.digest("hex");
}

/** Offers a file from a tab, and answers its id once `other` has heard of it. */
export async function share(page: Page, path: string, other: Native) {
  await page.getByLabel("Share files").setInputFiles(path);
  return other.daemon!.says(new RegExp(`"event":"offer","id":"(\\w+)","name":"${path.split("/").at(-1)}"`), 0);
}

export const finished = (page: Page, name: string) => button(page, `Save ${name}`).waitFor({ timeout: 0 });

/** Takes a finished download out of the browser, and answers where it lies. */
export async function save(page: Page, name: string) {
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, `Save ${name}`)]);
  return download.path();
}
