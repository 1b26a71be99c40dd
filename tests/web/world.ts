// What a test has: a node of its own, people with devices, and pages that may not complain.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type Browser,
  type BrowserContextOptions,
  type Locator,
  type Page,
  test as base,
  expect,
} from "@playwright/test";
import axe from "axe-core";
import { Native, Node, PASSWORD, Program } from "./programs";

export { expect, PASSWORD };

/** The hash of `body {}`, which Playwright puts into Firefox for each screenshot. */
const SCREENSHOT_STYLE = "sha256-YjaKGiklmzC6wjXA513HAMmzus8VE61XCO";
/** Firefox's own notice of a WebSocket that a navigation closes, which Playwright sometimes reports as the page's error. */
const SOCKET_CLOSED = /^The connection to wss?:\S+ was interrupted while the page was loading/;

export class World {
  readonly folder = mkdtempSync(join(tmpdir(), "rockpool-web-"));
  /** Uncaught errors and breaches of the content security policy; any of them fails the test. */
  readonly complaints: string[] = [];
  readonly pages: Page[] = [];
  #node?: Node;

  constructor(readonly browser: Browser) {}

  /** Started when it is first asked for, with these flags. */
  node = (...flags: string[]) => (this.#node ??= new Node(join(this.folder, "node"), flags));

  /** A device that knows nothing yet. */
  device = (name: string) => new Native(join(this.folder, name));

  /** Somebody with an account on the device `laptop`: `ann` is shown as `Ann`. */
  async person(name: string): Promise<Native> {
    const device = this.device(name);
    await device.run("server", "add", await this.node().address());
    const shown = name[0].toUpperCase() + name.slice(1);
    await device.fed(PASSWORD, "signup", name, "--display", shown, "--device", "laptop", "--password-file", "-");
    return device;
  }

  /** People who have the first one's pool `reef` open. */
  async pool(...names: string[]): Promise<Native[]> {
    const people = await Promise.all(names.map((name) => this.person(name)));
    await people[0].run("pool", "create", "reef");
    for (const person of people.slice(1)) await person.fed(await people[0].invite(), "pool", "join", "-");
    await Promise.all(people.map((person) => person.open()));
    return people;
  }

  /** Opens an address in a browser profile of its own. */
  async visit(url: string, options?: BrowserContextOptions): Promise<Page> {
    const page = this.watch(await (await this.browser.newContext(options)).newPage());
    await page.goto(url);
    return page;
  }

  watch(page: Page): Page {
    page.on("pageerror", (error) => this.complaints.push(error.stack ?? error.message));
    page.on("console", (line) => /Content.Security.Policy/.test(line.text()) && this.complaints.push(line.text()));
    this.pages.push(page);
    return page;
  }

  /** The page of `rockpool web`. */
  async pageOf(device: Native, options?: BrowserContextOptions): Promise<Page> {
    return this.visit(await device.start("web", "--port", "0", "--no-browser").says(/"url":"([^"]+)"/), options);
  }
}

export const test = base.extend<{ world: World }>({
  world: async ({ browser }, use, info) => {
    const world = new World(browser);
    await use(world);
    for (const [number, page] of world.pages.entries()) {
      if (info.status !== "passed") await shot(page, `failed-${number}`).catch(() => {});
    }
    await Promise.all([...Program.running].map((program) => program.kill()));
    for (const page of world.pages) await page.context().close();
    rmSync(world.folder, { recursive: true, force: true });
    expect(world.complaints.filter((it) => !it.includes(SCREENSHOT_STYLE) && !SOCKET_CLOSED.test(it))).toEqual([]);
  },
});

/** Keeps a picture among the artefacts of the run, in target/web-test. */
export const shot = (page: Page, name: string) => page.screenshot({ path: test.info().outputPath(`${name}.png`) });

/** What is shown passes axe and fits the width: in light as it is, and in dark on a phone. */
export async function inspect(page: Page, name: string) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const isThorough = Boolean(process.env.ONLY || process.env.ROCKPOOL_ALL_CASES);
  // axe is slow, so a quick run checks half of the screens in each theme.
  const sampledTheme = name.length % 2 ? "dark" : "light";
  for (const [theme, size] of [
    ["dark", { width: 360, height: 700 }],
    ["light", page.viewportSize()!],
  ] as const) {
    await page.setViewportSize(size);
    const found = await page.evaluate(
      async ({ theme, withAxe }) => {
        document.documentElement.dataset.theme = theme;
        await new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)));
        const { violations } = withAxe
          ? await (window as unknown as { axe: typeof axe }).axe.run({
              resultTypes: ["violations"],
              preload: false,
            })
          : { violations: [] };
        const found = violations.flatMap(({ id, nodes }) =>
          nodes.map((it) => `${id}: ${it.html} ${it.failureSummary}`),
        );
        for (const it of document.querySelectorAll(":popover-open, dialog[open]")) {
          const { left, right } = it.getBoundingClientRect();
          if (left < 0 || right > innerWidth) found.push(`off the screen: ${it.className || it.tagName}`);
        }
        return document.documentElement.scrollWidth > innerWidth ? [...found, "wider than the screen"] : found;
      },
      { theme, withAxe: isThorough || theme === sampledTheme },
    );
    // The pictures are for people, who look at a failure, at the tests that they chose, or before a release.
    if (found.length || isThorough) await shot(page, `${name}-${theme}`);
    expect.soft(found, `${name}, ${theme}`).toEqual([]);
  }
}

/** Clicks a section's link and waits. Until `hashchange`, a locator could settle on a button of the section before. */
export async function openSection(link: Locator) {
  const href = await link.getAttribute("href");
  await link.click();
  await link.page().locator(`a[href="${href}"][aria-current=page]`).first().waitFor({ state: "attached" });
}

/** Goes to a part of the open pool. */
export const section = (page: Page, name: string) =>
  openSection(page.getByRole("navigation", { name: "Pool" }).getByRole("link", { name }));

/** Writes a message in the conversation. */
export async function say(page: Page, text: string) {
  const box = page.getByRole("textbox", { name: "Message", exact: true });
  await box.fill(text);
  await box.press("Enter");
}

/** A message of the conversation, by some of its words. */
export const message = (page: Page, words: string | RegExp) => page.getByRole("article").filter({ hasText: words });
