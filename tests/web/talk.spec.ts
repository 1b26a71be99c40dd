// The conversation on the page, against devices that are driven by the command line.

import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Page } from "@playwright/test";
import type { Native } from "./programs";
import { expect, inspect, message, say, section, shot, test } from "./world";

/** Messages in the long history. */
const HISTORY = Number(process.env.ROCKPOOL_HISTORY ?? 2_000);
const FLOOD = 1_500;
const UNANSWERED_MAX = 100;
const ARTICLES_MAX = 80;
const PICTURE = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNkYPhfDwAChwGA60e6kgAAAABJRU5ErkJggg==";

const button = (within: Pick<Page, "getByRole">, name: string | RegExp) =>
  within.getByRole("button", { name, exact: true });
const composer = (page: Page) => page.getByRole("textbox", { name: "Message", exact: true });
const list = (page: Page) => page.getByRole("region", { name: "Conversation" });
const confirm = (page: Page, deed: string) => button(page.getByRole("dialog"), deed).click();

async function act(page: Page, words: string, action: string) {
  await message(page, words).first().press("Enter");
  await page.getByRole("menuitem", { name: action, exact: true }).press("Enter");
}

/** The first event of a kind that a device has had with these words in it. */
const heard = async (device: Native, event: string, words: string) =>
  JSON.parse(await device.daemon!.says(new RegExp(`^(?=.*"event":"${event}")(.*${words}.*)\\n`, "m")));

async function close(device: Native) {
  await device.run("close");
  await device.daemon!.ended;
}

test("every kind of talk goes both ways between the page and a command line", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("say", "Low tide is at seven");
  await heard(bob, "message", "Low tide");
  await close(ann);
  await bob.run("say", "I will bring the nets");
  await close(bob);
  await ann.open();
  const page = await world.pageOf(ann, { hasTouch: true });
  // A laptop with a touch screen, where Enter sends. Chromium's emulation would make it a phone.
  const pretendFinePointer = () => {
    const match = matchMedia.bind(window);
    window.matchMedia = (query) => match(query === "(pointer: coarse)" ? "not all" : query);
  };
  await page.addInitScript(pretendFinePointer);
  await page.evaluate(pretendFinePointer);
  const [box, spoken] = [composer(page), page.getByRole("log", { name: "Just said" })];

  await test.step("what was missed is marked, and then takes its place in the middle", async () => {
    await expect(page.getByText("You may have missed messages of Bob")).toBeVisible();
    await say(page, "Anybody here?");
    await expect(page.getByRole("article")).toContainText(["Low tide", "Anybody"]);
    await expect(list(page).getByRole("heading", { name: "Today" })).toBeVisible();
    await Promise.all([bob.open(), expect(spoken).toHaveText("Bob: I will bring the nets")]);
    await expect(page.getByRole("article")).toContainText(["Low tide", "the nets", "Anybody"]);
    await expect(page.getByText("You may have missed")).toBeHidden();
  });

  await test.step("writing: names, lines, an input method's Enter, editing", async () => {
    await box.fill("Thanks @b");
    await expect(page.getByRole("option", { name: "Bob" })).toBeVisible();
    await box.press("Enter");
    await box.press("Shift+Enter");
    await box.evaluate((it) =>
      it.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", isComposing: true, bubbles: true })),
    );
    await page.keyboard.insertText("and bukets");
    await box.press("Enter");
    expect(await heard(bob, "message", "Thanks")).toMatchObject({
      text: "Thanks @bob \nand bukets",
      mentions_me: true,
    });
    await expect(message(page, "bukets")).toBeVisible();
    await box.press("ArrowUp");
    await expect(box).toHaveValue(/bukets/);
    await say(page, "Thanks @bob, and **buckets**");
    await heard(bob, "edited", "buckets");
    await expect(message(page, "buckets")).toContainText("(edited)");
  });

  await test.step("replies and reactions; the list is one tab stop", async () => {
    const nets = await heard(ann, "message", "the nets");
    await box.press("Shift+Tab");
    await expect(message(page, "buckets")).toBeFocused();
    for (const key of ["ArrowUp", "ArrowUp", "r"]) await page.keyboard.press(key);
    await say(page, "Which ones?");
    const reply = await heard(bob, "message", "Which ones");
    expect(reply.reply_to.id).toBe(nets.id);
    await bob.run("edit", nets.id, "I will bring the small nets");
    await bob.run("react", reply.id, "🦀");
    await expect(button(page, "🦀 1")).toBeVisible();
    await message(page, "Which ones").getByText("Which ones").tap();
    await button(message(page, "Which ones"), "React").tap();
    await page.getByRole("searchbox", { name: "Search emoji" }).fill("crab");
    await button(page, "crab").tap();
    await expect(button(page, "🦀 2")).toHaveAttribute("aria-pressed", "true");
    await button(page, "🦀 2").click();
    await heard(bob, "reacted", '"removed":true');
    await button(page, /In reply to Bob .* small nets/).click();
    await expect(message(page, "small nets").first()).toBeFocused();
    await page.keyboard.press("Tab");
    await expect(list(page).locator(":focus")).toHaveCount(0);
  });

  await test.step("a whisper stays one: answered, reloaded, with a picture", async () => {
    await bob.run("whisper", "ann", "The key is under the stone");
    await expect(message(page, "the stone")).toContainText("Whisper to you");
    await act(page, "the stone", "Reply in a whisper");
    await box.fill("The flat one?");
    await page.reload();
    await expect(box).toHaveValue("The flat one?");
    await expect(box).toHaveAccessibleDescription(/Replying in a whisper to bob/);
    await expect(message(page, "the stone")).toBeVisible();
    expect(await spoken.textContent(), "the history is not spoken").toBe("");
    await box.press("Enter");
    expect((await heard(bob, "message", "flat one")).whispered_to).toBe("bob");
    await box.evaluate((it, picture) => {
      const clipboardData = new DataTransfer();
      clipboardData.items.add(new File([Uint8Array.from(atob(picture), (byte) => byte.charCodeAt(0))], "stone.png"));
      it.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true }));
    }, PICTURE);
    await confirm(page, "Share");
    expect((await heard(bob, "offer", "stone.png")).whispered_to).toBe("bob");
    await expect(list(page).getByRole("group", { name: "stone.png" })).toBeVisible();
    await box.fill("not for all");
    await inspect(page, "whisper");
    await box.press("Escape");
    await expect(box).toHaveValue("");
    await button(page, "Whisper").click();
    await page.getByRole("menuitem", { name: "Bob" }).click();
    await expect(box).toHaveValue("not for all");
    for (const key of ["Enter", "Escape"]) await page.keyboard.press(key);
    expect((await heard(bob, "message", "not for all")).whispered_to).toBe("bob");
  });

  await test.step("taking back; what could not be sent is not lost", async () => {
    await bob.run("say", "Wrong pool");
    await act(page, "Wrong pool", "Reply");
    await bob.run("retract", (await heard(bob, "message", "Wrong pool")).id);
    await expect(message(page, "was deleted")).toBeVisible();
    await expect(page.getByText("Wrong pool")).toHaveCount(0);
    await say(page, "Never mind");
    await expect(page.getByRole("alert").filter({ hasText: "Not sent" })).toContainText("Never mind");
    await button(page, "Change").click();
    for (const key of ["Escape", "Enter"]) await box.press(key);
    const { id } = await heard(bob, "message", "Never mind");
    await act(page, "Never mind", "Delete");
    await confirm(page, "Delete");
    await heard(bob, "retracted", id);
  });

  await test.step("announcements, notices and hostile text", async () => {
    await button(page, "Pin a message").click();
    await say(page, "Boots are a must");
    await heard(bob, "announcement", "Boots");
    await expect(button(page, "Pinned: Boots are a must")).toBeVisible();
    const links =
      "javascript:alert(1) https://bank.example@thief.example (https://example.org/tides). https://ex\u0430mple.org";
    await bob.run(
      "say",
      `@ann <img src=x onerror=alert(1)> ${links} ${"W".repeat(90)} Z${"\u0301".repeat(60)} \u202Eexe.gnp`,
    );
    const hostile = message(page, "<img src=x onerror=alert(1)>");
    await expect(hostile.getByRole("link")).toHaveText(["https://example.org/tides", "https://xn--exmple-4nf.org/"]);
    expect(await hostile.textContent()).toContain(" exe.gnp");
    await button(page, "Mentions, new").click();
    await expect(page.getByRole("region", { name: "Mentions" })).toContainText("@ann <img");
    await page.getByLabel("Mute mentions").check();
    await expect.poll(() => ann.run("notices")).toMatchObject({ muted: true });
    await act(page, "<img", "Report the device");
    await confirm(page, "Report");
    await expect.poll(async () => JSON.stringify(await bob.run("reports"))).toMatch(/flood/);
  });

  await test.step("votes", async () => {
    await act(page, "<img", "Propose to delete");
    await confirm(page, "Propose");
    const { number } = await heard(bob, "proposal", "retract");
    await bob.run("propose", "announce", (await heard(ann, "message", "the nets")).id);
    await expect(button(page, "Vote yes")).toBeInViewport();
    await inspect(page, "proposals");
    await bob.run("vote", `${number}`, "yes");
    await expect(page.getByText("<img")).toHaveCount(0);
    await button(page, "Vote yes").click();
    await heard(bob, "announcement", "the nets");
    await act(page, "Boots", "Save");
    await expect(page.getByText("Saved for all your devices")).toBeVisible();

    await section(page, "Votes");
    await button(page, "New proposal").click();
    await confirm(page, "Propose");
    await bob.run("vote", `${(await heard(bob, "proposal", "admin")).number}`, "no");
    await expect(page.getByRole("list", { name: "Proposals" }).getByRole("listitem")).toContainText([
      /make bob admin.*Rejected/,
      "Passed",
      "Passed",
    ]);
    await inspect(page, "votes");
  });

  await test.step("what came meanwhile is marked; expired words leave the screen, a saved copy stays", async () => {
    await bob.run("say", "See you there");
    await expect(page.locator("article", { hasText: "See you there" })).toBeAttached();
    await section(page, "Saved");
    await button(page, "Show in the conversation").click();
    await expect(message(page, "Boots")).toBeFocused();
    await page.keyboard.press("End");
    await expect(message(page, "See you there")).toBeInViewport();
    await expect(list(page)).toContainText(/New messagesBob[^]{0,30}See you there/);
    await ann.run("pool", "keep", "reef", "1s", "--yes");
    await expect(message(page, /See you there|Boots/)).toHaveCount(0);
    await section(page, "Saved");
    await expect(page.getByRole("list", { name: "Saved messages" })).toContainText("Boots are a must");
    await inspect(page, "saved");
    await button(page, "Delete the copy").click();
    await confirm(page, "Delete");
    await expect(page.getByText("Nothing is saved")).toBeVisible();
  });
});

/** Says `#from.` to `#to.` through the local socket, in lines of several lengths. Answers the first one's id. */
async function write(device: Native, from: number, to: number): Promise<string> {
  const socket = connect(join(device.folder, ".rockpool", "daemon.sock"));
  let [next, first] = [from, ""];
  const ask = () => {
    const text = `#${next}. ${"The tide comes in and goes out. ".repeat(next % 7)}`;
    if (next <= to) socket.write(`${JSON.stringify({ id: next++, kind: "say", text })}\n`);
  };
  for (let count = 0; count < UNANSWERED_MAX; count++) ask();
  for await (const line of createInterface(socket)) {
    const { id, ok } = JSON.parse(line);
    if (!ok) throw new Error(line);
    first ||= ok.message.id;
    if (id === to) break;
    ask();
  }
  socket.destroy();
  return first;
}

/** In the page: scrolls up by `step` pixels a frame, for so many frames or to the first message, and looks at each. */
async function scrollUp(scroller: Element, { step, frames }: { step: number; frames: number }) {
  const seen = { ms: [] as number[], articles: 0, disorder: [] as number[][] };
  let top = Infinity;
  for (let last = await new Promise(requestAnimationFrame); seen.ms.length < frames && (top > 1 || step < 0);) {
    scroller.scrollTop -= step;
    const now = await new Promise(requestAnimationFrame);
    seen.ms.push(now - last);
    last = now;
    // The last one is the tab stop, which stays however far away it is.
    const articles = [...scroller.querySelectorAll("article")].slice(0, -1);
    const numbers = articles.map((it) => Number(it.textContent!.match(/#(\d+)\./)![1]));
    if (numbers.some((number, index) => number !== numbers[0] + index)) seen.disorder.push(numbers);
    seen.articles = Math.max(seen.articles, articles.length);
    top = numbers[0] ?? top;
  }
  return seen;
}

test("a long history scrolls to its first message, in order and with few elements @firefox-long", async ({ world }) => {
  const [ann] = await world.pool("ann");
  const first = await write(ann, 1, HISTORY);
  const web = ann.start("web", "--port", "0", "--no-browser");
  const page = await world.visit(await web.says(/"url":"([^"]+)"/));
  const numbered = (number: number) => message(page, `#${number}.`).first();
  await expect(numbered(HISTORY)).toBeInViewport();

  for (const [pace, step, frames] of [
    ["reading back", 60, 40],
    ["dragging", 4_000, HISTORY],
    ["reading on with all held", -60, 40],
  ] as const) {
    const { ms, articles, disorder } = await list(page).evaluate(scrollUp, { step, frames });
    expect(disorder).toEqual([]);
    expect(articles).toBeLessThan(ARTICLES_MAX);
    const at = (part: number) => ms.sort((a, b) => a - b)[Math.floor((ms.length - 1) * part)].toFixed(1);
    console.log(
      `${HISTORY} messages, ${pace} at ${Math.abs(step)} px a frame: ${ms.length} frames, median ${at(0.5)} ms, 95% ${at(0.95)} ms, longest ${at(1)} ms; at most ${articles} articles`,
    );
  }
  await page.getByRole("article").first().press("Home");
  await expect(numbered(1)).toBeInViewport();
  await expect(page.getByText("where the conversation begins")).toBeAttached();

  await test.step("a flood that the page is too slow for leaves no hole, and the reader in place", async () => {
    web.process.kill("SIGSTOP");
    await write(ann, HISTORY + 1, HISTORY + FLOOD);
    web.process.kill("SIGCONT");
    await expect(numbered(1)).toHaveAttribute("aria-setsize", `${HISTORY + FLOOD}`);
    await expect(numbered(1)).toBeInViewport();
    await button(page, "Jump to newest").click();
    await expect(numbered(HISTORY + FLOOD)).toBeInViewport();
  });

  await test.step("a search leads to the message among its neighbours", async () => {
    await button(page, "Search").click();
    await page.getByRole("searchbox").fill(`#${HISTORY}.`);
    await page.getByRole("region", { name: "Search" }).getByRole("listitem").click();
    await expect(numbered(HISTORY)).toBeFocused();
    for (const beside of [-1, 1]) await expect(numbered(HISTORY + beside)).toBeInViewport();
    await page.keyboard.press("Enter");
    await shot(page, "search");
  });

  await test.step("a quote shows and reaches a message that the page has not read", async () => {
    await ann.run("reply", first, "So it began");
    await page.reload();
    await button(page, /In reply to Ann #1\./).click();
    await expect(numbered(1)).toBeFocused();
    await expect(numbered(2)).toBeInViewport();
  });
});
