// Markdown and emoji in messages.

import { readFileSync } from "node:fs";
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
    ["***a*** **b *c*** (*it's so*), _d_!", "strong{em{a}} strong{b em{c}} (em{it's so}), em{d}!"],
    ["~~10~~ **18:30** 这是**重点**啊", "s{10} strong{18:30} 这是strong{重点}啊"],
    ["I *am* a fan, 5 *very* big ones", "I em{am} a fan, 5 em{very} big ones"],
    ["pa||ss||word", "paspoiler{||ss||}word"],
    ["+"],
    ["1."],
    ["||||"],
    [`${"> ".repeat(30)}deep`],
  ]) {
    expect.soft(parse(source).map(show).join(""), source).toBe(parsed);
  }
  expect(plainText("It was ||the butler||, **really**")).toBe("It was (spoiler), really");
});

const AS_TYPED = [
  ...["5 *x + y* 3", "2 **3** 4", "a *b + c* d", "2 *pi* r", "x **2 + y** 2", "(a + b) *n* (c + d)"],
  ...["24. December\n31. December", "007) Bond", "- 5 degrees", "- 5\n+ 3", "+ 44 7700", ">5 people", "> 5", "> -$5"],
  ...["2 *3 + 4* 5", "rm *.txt *.*", "* * * * *", "http://192.168.001.010:80/a/../b", "https://Example.org:443?a=1"],
  ...String.raw`2*3*4 2**3**4 长*宽*高 1:100:3 :100: fe80::a:b:1 *100*1# *21* \\nas\photos\_new ¯\_(ツ)_/¯ C:\*a*\.b`.split(
    " ",
  ),
  ..."__init__.py __init__ /_a_/ ~/a~~b~~ *Xk9#q* **p4ssw0rd** *_a_ _a_b_ a`b`c x:smile:y *.* -_-_- ^_^".split(" "),
];

test("dates, sums, paths and passwords stay as typed", () => {
  for (const typed of AS_TYPED.flatMap((it) => [it, `try ${it} now`])) expect.soft(plainText(typed)).toBe(typed);
});

/** All that a reader sees, with the spoilers opened. */
function visible(piece: Piece): string {
  if (typeof piece === "string") return piece;
  if ("leaf" in piece) return (piece.language ?? "") + piece.text;
  return (piece.marker ?? "") + piece.children.map(visible).join("");
}

test("generated text loses nothing but marks around words", () => {
  let seed = 1;
  const below = (bound: number) => (seed = (seed * 48_271) % 0x7fff_ffff) % bound;
  const draw = (units: string[]) => Array.from({ length: 1 + below(14) }, () => units[below(units.length)]).join("");
  const signs = [..."*_~`|\\/-+>.:#@!()[]&=07qé😄", "**", "~~", "||", "```", "word"];
  const withoutMarks = (text: string) => text.replace(/[*_~`|>\s]/g, "");
  const shown = (text: string) => parse(text).map(visible).join("");
  const changed: string[] = [];
  for (let round = 0; round < 10_000; round++) {
    const text = draw([...signs, ..."    \n\n", "\n- ", "\n3. ", "\n> "]);
    if (withoutMarks(shown(text)) !== withoutMarks(text)) changed.push(text);
    const password = `K${draw(signs).replaceAll("😄", "")}9z`;
    for (const typed of [password, `*${password}*`, `use ${password} or _${password}`])
      if (shown(typed) !== typed) changed.push(typed);
  }
  expect(changed.slice(0, 10)).toEqual([]);
});

test("a notification hides the spoilers and no more", () => {
  for (const line of readFileSync("tests/web/spoilers.txt", "utf8").trimEnd().split("\n")) {
    const [typed, shown = typed] = line.replaceAll("¶", "\n").split(" => ");
    expect.soft(plainText(typed).replace(/[`\n]/g, ""), typed).toBe(shown.replace(/[`\n]/g, ""));
  }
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

  await send(AS_TYPED.join("\n\n"));
  for (const line of AS_TYPED.flatMap((it) => it.split("\n")))
    await expect(message(page, "December")).toContainText(line);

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
