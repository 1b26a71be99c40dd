// Markdown and emoji in messages.

import { type Piece, parse, plainText } from "../../peer/page/talk/markdown";
import { withoutSpoilers } from "../../peer/page/talk/safeText";
import { fold } from "../../peer/page/text/fold";
import { button, press } from "./steps";
import { expect, inspect, message, test } from "./world";

function show(piece: Piece): string {
  if (typeof piece === "string") return piece;
  if ("leaf" in piece) return `${piece.leaf}{${piece.text}}`;
  const inside = piece.children.map(show).join("");
  return piece.tag === "p" ? inside : `${piece.tag}{${inside}}`;
}

const depth = (piece: Piece): number =>
  typeof piece === "object" && "children" in piece ? 1 + Math.max(0, ...piece.children.map(depth)) : 0;

test("markup is parsed, and what only looks like it stays text", () => {
  for (const [source, parsed = source] of [
    ["*a* **b** ~~c~~ `*d*`", "em{a} strong{b} s{c} code{*d*}"],
    ["||a **b**|| c || d", "spoiler{a strong{b}} c || d"],
    ["||https://a.example/x||", "spoiler{url{https://a.example/x}}"],
    ["> a\n\n- b\n- c", "blockquote{a}ul{li{b}li{c}}"],
    ["```rust\nlet a = *b*;\n```", "fence{let a = *b*;}"],
    ["(www.a.example/_b_/c). **https://a.example**", "(url{www.a.example/_b_/c}). strong{url{https://a.example}}"],
    ["@_ann_b, *@bob* ann@bob", "mention{@_ann_b}, em{mention{@bob}} ann@bob"],
    [":smile: :+1: `:smile:` :nosuch: :)", "😄 👍 code{:smile:} :nosuch: :)"],
    ["[a](https://a.example) ![b](https://a.example/b.png)", "a{a} !a{b}"],
    ["[a](javascript:alert(1)) [b](data:text/html,x) [c](//a.example) [d](file:///etc)"],
    ["# 1 <b>a</b> &amp; snake_case_name awww.cute :constructor:"],
    ["+"],
    ["1."],
    ["||||"],
    [`${"> ".repeat(30)}deep`],
  ]) {
    expect.soft(parse(source).map(show).join(""), source).toBe(parsed);
  }
  expect(plainText("It was ||the butler||, **really**")).toBe("It was (spoiler), really");
});

test("a mention covers the name as it was typed", () => {
  const names = ["ann", "José", "Gus Gill", "小明"].map(fold);
  for (const [source, parsed] of [
    ["@JOSE\u0301! @gus  gill, hi", "mention{@JOSE\u0301}! mention{@gus  gill}, hi"],
    ["请@ann看 ＠ａｎｎさん @小明ok", "请mention{@ann}看 mention{＠ａｎｎ}さん mention{@小明}ok"],
    ["@anna bob@ann `@ann`", "mention{@anna} bob@ann code{@ann}"],
  ]) {
    expect.soft(parse(source, names).map(show).join(""), source).toBe(parsed);
  }
});

test("spoilers stay hidden while the parser is not loaded", () => {
  expect(withoutSpoilers("`a || b` ||c\nd|| e")).toBe("`a (spoiler) e");
  expect(withoutSpoilers("a || b")).toBe("a || b");
});

test("hostile text parses to a shallow tree", () => {
  for (const unit of ["[", "[a](", "*a ", "*a **a ", "> ", "- ", "`a``", "||", "~~", "@", "www.a(", "\\", ":", "1. "]) {
    const half = unit.repeat(Math.floor(2_500 / unit.length));
    for (const source of [half + half, `${half}x${[...half].reverse().join("")}`]) {
      const pieces = parse(source);
      expect(pieces.length, unit).toBeGreaterThan(0);
      expect(Math.max(...pieces.map(depth)), unit).toBeLessThan(60);
    }
  }
});

test("Markdown and emoji on the page", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const page = await world.pageOf(ann, { permissions: ["clipboard-read", "clipboard-write"] });
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  const send = (text: string) => bob.fed(text, "say", "-");

  await send(`Long ${"wave after wave ".repeat(230)}||the end||`);
  await expect(button(page, "Show more")).toHaveAttribute("aria-expanded", "false");
  const height = async () => (await message(page, "Long wave").boundingBox())!.height;
  const folded = await height();
  await press(page, "Show more");
  await expect.poll(height).toBeGreaterThan(folded);
  await press(page, "Show less");

  await send(
    "*Plan*, @ann :smile:\n> bring boots\n\n1. www.example.org\n2. ||a surprise||\n```rust\nlet tide = 7;\n```",
  );
  const plan = message(page, "Plan");
  await expect(plan.locator(".talk-mention")).toHaveText("@ann");
  await expect(plan.getByRole("link")).toHaveAttribute("href", "https://www.example.org/");
  await expect(plan.locator("pre")).toHaveText("let tide = 7;");
  await expect(page.getByText("a surprise")).toHaveCount(0);
  await inspect(page, "markdown");
  await press(plan, "Show spoiler");
  await expect(plan.getByText("a surprise")).toBeVisible();
  await press(plan, "Copy code");
  await expect.poll(() => page.evaluate(() => navigator.clipboard.readText())).toBe("let tide = 7;");

  await send("[bank.example](https://thief.example) ![x](https://thief.example/x.png) [y](https://a@thief.example)");
  const links = message(page, "bank.example").getByRole("link");
  await expect(links).toHaveText(["https://thief.example", "https://thief.example/x.png"]);
  await expect(links.first()).toHaveAttribute("href", "https://thief.example/");
  expect(requests.filter((url) => /emoji|thief|\.json/i.test(url))).toEqual([]);

  const box = page.getByRole("textbox", { name: "Message", exact: true });
  await box.fill("Hi !");
  await box.press("ArrowLeft");
  await press(page, "Emoji");
  await expect(button(page, "grinning face")).toBeVisible();
  await inspect(page, "emoji");
  await page.getByLabel("Skin tone").selectOption({ index: 3 });
  await page.getByLabel("Search emoji").fill("waving hand");
  await press(page, "waving hand");
  await expect(box).toBeFocused();
  await expect(box).toHaveValue("Hi 👋🏽!");
  expect(requests.filter((url) => !url.startsWith(new URL(page.url()).origin))).toEqual([]);
});
