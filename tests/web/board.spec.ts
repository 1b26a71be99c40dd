// Drawing together. ROCKPOOL_STROKES=10000 gives the figure of docs/reference/performance.md.

import { readFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import type { Native } from "./programs";
import { type World, expect, inspect, section, shot, test } from "./world";

const STROKES = Number(process.env.ROCKPOOL_STROKES ?? 1_200);

const surface = (page: Page) => page.getByRole("application", { name: "Drawing surface" });
const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const svgOf = async (device: Native): Promise<string> => (await device.run("board", "export")).svg;
const shows = (page: Page, summary: string) =>
  expect(page.locator("#board-summary")).toHaveText(new RegExp(`^${summary}`));

async function boardOf(world: World, device: Native) {
  const page = await world.pageOf(device);
  await section(page, "Board");
  await shows(page, "(The board|\\d)");
  return page;
}

/** Turns pixels from the middle of the paper into those of the page. */
async function placer(page: Page) {
  const box = (await surface(page).boundingBox())!;
  return (x: number, y: number) => ({ x: box.x + box.width / 2 + x, y: box.y + box.height / 2 + y });
}

async function drag(page: Page, ...way: [number, number][]) {
  const at = await placer(page);
  for (const [step, { x, y }] of way.map((it) => at(...it)).entries()) {
    await page.mouse.move(x, y);
    if (step === 0) await page.mouse.down();
  }
  await page.mouse.up();
}

/** How many pixels of a column of the white paper are inked. */
const inked = (page: Page, x: number) =>
  surface(page).evaluate((surface, x) => {
    const canvas = surface.querySelector("canvas")!;
    const { data } = canvas.getContext("2d")!.getImageData(canvas.width / 2 + x, 0, 1, canvas.height);
    return data.filter((green, at) => at % 4 === 1 && green < 170).length;
  }, x);

test("two draw by mouse, pen, finger and keys, and a late comer has the same board", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const [hers, his] = await Promise.all([boardOf(world, ann), boardOf(world, bob)]);
  const both = (summary: string) => Promise.all([hers, his].map((page) => shows(page, summary)));
  await shot(hers, "empty");
  await drag(hers, [-350, 0], [-300, -120], [-250, 0], [-350, 0]);
  await both("1 stroke: 1 by .Ann");

  const [input, at] = [await his.context().newCDPSession(his), await placer(his)];
  const touch = (type: "touchStart" | "touchMove" | "touchEnd", ...xs: number[]) =>
    input.send("Input.dispatchTouchEvent", { type, touchPoints: xs.map((x, id) => ({ ...at(x, 150), id })) });
  await press(his, "Green");
  await touch("touchStart", -200);
  await touch("touchMove", -100);
  await touch("touchEnd");
  await both("2 strokes");
  await press(his, "Blue");
  await press(his, "Thick");
  for (let step = 0; step <= 11; step++) {
    const type = step === 0 ? "mousePressed" : step === 11 ? "mouseReleased" : "mouseMoved";
    const pen = { pointerType: "pen", button: "left", buttons: 1, force: Math.min(step / 10, 1) } as const;
    await input.send("Input.dispatchMouseEvent", { type, ...pen, ...at(100 + 25 * step, 20 * Math.sin(step / 2)) });
  }
  await expect.poll(() => inked(hers, 345)).toBeGreaterThan(15);
  expect(await inked(hers, 110), "thin where the pen was light").toBeLessThan(8);

  await press(hers, "Red");
  await surface(hers).focus();
  for (const key of ["Space", "ArrowRight", "ArrowRight", "ArrowDown", "Space"]) await hers.keyboard.press(key);
  await both("4 strokes");
  await expect.poll(() => inked(his, 16)).toBeGreaterThan(2);
  await hers.keyboard.press("Control+z");
  await expect.poll(() => inked(his, 16)).toBe(0);
  await hers.keyboard.press("Control+Shift+z");
  await both("4 strokes");
  await inspect(hers, "board");

  // A member erases his own, the owner anybody's.
  await press(his, "Eraser");
  await drag(his, [-300, 40], [-300, -40]);
  await expect(his.getByText("Only owners and admins can erase").first()).toBeVisible();
  await drag(his, [-150, 100], [-150, 200]);
  await both("3 strokes: 2 by .Ann");
  await press(his, "Undo");
  await both("4 strokes");
  await press(hers, "Eraser");
  await drag(hers, [-150, 100], [-150, 200]);
  await both("3 strokes");
  expect(await bob.start("board", "clear", "--everybody", "--yes").ended).toBe(4);
  await touch("touchStart", -50, 50);
  await touch("touchMove", -100, 100);
  await touch("touchEnd");
  await press(his, "200%");

  const [download] = await Promise.all([his.waitForEvent("download"), press(his, "Export as SVG")]);
  const svg = readFileSync(await download.path(), "utf8");
  expect(svg.match(/(?<=<g stroke=")#\w+/g)).toEqual(["#16211f", "#174fae", "#b3211a"]);
  await his.goto(`data:image/svg+xml,${encodeURIComponent(svg)}`);
  await expect(his.locator("svg > g")).toHaveCount(3);
  await shot(his, "export");

  await bob.run("close");
  const cid = await world.person("cid");
  await cid.fed(await ann.invite(), "pool", "join", "-");
  await cid.open();
  await expect.poll(() => svgOf(cid)).toBe(svg);
  expect((await ann.run("board", "undo")).strokes).toBe(2);
  await press(hers, "Clear");
  await press(hers, "Erase everybody's");
  await shows(hers, "The board is empty");
  await expect.poll(async () => (await cid.run("board")).strokes).toBe(0);
  expect(ann.daemon!.stdout, "a chat hears nothing of it").not.toMatch(/stroke|"event":"(message|retracted)"/);
});

/** A wall of handwriting: each stroke a letter of 24 points and about 90 pixels, with changing pressure. */
function letter(number: number) {
  const across = Math.ceil(Math.sqrt(STROKES * 2));
  const points = Array.from({ length: 24 }, (_, step) => [
    (number % across) * 100 + step * 2 + 30 * Math.sin(step / 2.5 + number),
    Math.floor(number / across) * 130 + 50 * Math.cos(step / (2 + (number % 3))),
    128 + 90 * Math.sin(step / 4 + number),
  ]);
  const colour = ["#16211f", "#174fae", "#b3211a"][Math.floor(number / 7) % 3];
  return JSON.stringify({ colour, width: 8, points: points.flat().map(Math.round) });
}

test("a full board is read in pages, drawn at once and exported whole", { tag: "@firefox-long" }, async ({ world }) => {
  const [ann] = await world.pool("ann");
  await ann.fed(Array.from({ length: STROKES }, (_, number) => letter(number)).join("\n"), "board", "draw");
  const page = await world.pageOf(ann);
  await section(page, "Board");
  const began = Date.now();
  await shows(page, `${STROKES.toLocaleString("en")} strokes`);
  const readMs = Date.now() - began;

  // "Show all" draws every stroke anew: timed from blank paper until the pixels have been read back from the canvas.
  const times = await page.getByRole("button", { name: "Show all" }).evaluate(async (button: HTMLElement) => {
    const context = document.querySelector<HTMLCanvasElement>(".board canvas")!.getContext("2d")!;
    const times = [];
    while (times.length < 9) {
      const asked = performance.now();
      const start = await new Promise<number>((drawn) => {
        new PerformanceObserver((list, observer) => {
          const paint = list.getEntriesByName("board").find((it) => it.startTime >= asked);
          if (paint) (observer.disconnect(), drawn(paint.startTime));
        }).observe({ type: "measure" });
        button.click();
      });
      context.getImageData(0, 0, 1, 1);
      times.push(Math.round(performance.now() - start));
    }
    return times.sort((one, other) => one - other);
  });
  console.log(
    `${STROKES} strokes, all in view: drawn in ${times[4]} ms (${times[0]} to ${times[8]}); read in ${readMs} ms`,
  );
  expect((await inked(page, 0)) + (await inked(page, 3))).toBeGreaterThan(10);
  await shot(page, "full");

  await drag(page, [0, 0], [80, 40]);
  await shows(page, `${(STROKES + 1).toLocaleString("en")} strokes`);
  const lines = (await svgOf(ann)).split("\n").filter((line) => line.startsWith("<g"));
  expect([lines.length, new Set(lines).size]).toEqual([STROKES + 1, STROKES + 1]);
});
