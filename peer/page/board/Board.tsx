// The pool's board: tools above, paper, and below it what is on it in words.

import { For, Show, createEffect, createMemo, createSignal, on, onCleanup } from "solid-js";
import { useApp, usePool } from "../context";
import { list, t, tn } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Icon } from "../ui/Icon";
import { COLOURS, css } from "./colours";
import { createEdits } from "./edits";
import { HOME, UNITS, fitting } from "./geometry";
import { type Strokes, createStrokes } from "./strokes";
import { Surface } from "./Surface";
import { type Tools, WIDTHS, createTools } from "./tools";
import "./board.css";
import { LABELS } from "./labels";

const ICONS = {
  Pen: "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4",
  Eraser: "M8 20l-5-5L14 4l7 7-9 9zM8 10l7 7M12 20h8",
  Move: "M12 3v18M3 12h18M9.5 5.5L12 3l2.5 2.5M9.5 18.5L12 21l2.5-2.5M5.5 9.5L3 12l2.5 2.5M18.5 9.5L21 12l-2.5 2.5",
  Undo: "M9 5L4 10l5 5M4 10h11a5 5 0 0 1 0 10h-3",
  Redo: "M15 5l5 5-5 5M20 10H9a5 5 0 0 0 0 10h3",
  "Export as SVG": "M12 4v11M7 11l5 5 5-5M5 20h14",
  Clear: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  "Zoom out": "M6 12h12",
  "Zoom in": "M6 12h12M12 6v12",
  "Show all": "M4 9V4h5M15 4h5v5M20 15v5h-5M9 20H4v-5",
};
const AUTHORS_NAMED_MAX = 3;
/** The summary is spoken once the board has been still for so long. */
const STILL_MS = 1_500;

/** One that is `off` keeps the focus. */
const Button = (props: { name: keyof typeof ICONS; pressed?: boolean; off?: boolean; act(): void }) => (
  <button
    class="quiet"
    title={LABELS[props.name]}
    aria-label={LABELS[props.name]}
    aria-pressed={props.pressed}
    aria-disabled={props.off}
    onClick={() => props.off || props.act()}
  >
    <Icon path={ICONS[props.name]} />
  </button>
);

function Pens({ tools }: { tools: Tools }) {
  const Choice = (props: { name: string; chosen: boolean; colour: string; pixels: number; choose(): void }) => (
    <button
      class="quiet"
      title={LABELS[props.name]}
      aria-label={LABELS[props.name]}
      aria-pressed={props.chosen}
      onClick={() => (props.choose(), tools.setTool("Pen"))}
    >
      <span
        class="board-dot"
        style={{ width: `${props.pixels}px`, background: `light-dark(${props.colour}, ${css(props.colour, true)})` }}
      />
    </button>
  );
  return (
    <>
      <div role="group" aria-label={t("Tool")}>
        <For each={["Pen", "Eraser", "Move"] as const}>
          {(tool) => <Button name={tool} pressed={tools.tool() === tool} act={() => tools.setTool(tool)} />}
        </For>
      </div>
      <div role="group" aria-label={t("Colour")}>
        <For each={Object.entries(COLOURS)}>
          {([name, it]) => (
            <Choice
              name={name}
              chosen={tools.colour() === it}
              colour={it}
              pixels={18}
              choose={() => tools.setColour(it)}
            />
          )}
        </For>
      </div>
      <div role="group" aria-label={t("Width")}>
        <For each={Object.entries(WIDTHS)}>
          {([name, it]) => (
            <Choice
              name={name}
              chosen={tools.width() === it}
              colour={tools.colour()}
              pixels={2 + it / UNITS}
              choose={() => tools.setWidth(it)}
            />
          )}
        </For>
      </div>
    </>
  );
}

function summarise(board: Strokes): string {
  if (!board.loaded()) return t("Reading the board…");
  const counts = new Map<string, number>();
  for (const name of board.all().map(board.authorOf)) counts.set(name, (counts.get(name) ?? 0) + 1);
  if (!counts.size) return t("The board is empty");
  const most = [...counts].sort(([, one], [, other]) => other - one).slice(0, AUTHORS_NAMED_MAX);
  const named = most.map(([name, count]) => t("{count} by {name}", { count, name: `\u2068${name}\u2069` }));
  if (counts.size > most.length)
    named.push(tn(counts.size - most.length, "the rest by {count} other", "the rest by {count} others"));
  return tn(board.all().length, "{count} stroke: {authors}", "{count} strokes: {authors}", { authors: list(named) });
}

export function Board() {
  const [app, pool, leaving] = [useApp(), usePool(), new AbortController()];
  const board = createStrokes(app.device);
  const edits = createEdits(board, app);
  const tools = createTools(board, edits, app);
  const [trouble, setTrouble] = createSignal<string>();
  const [clearing, setClearing] = createSignal(false);
  const [spoken, speak] = createSignal("");
  const summary = createMemo(() => summarise(board));
  let frame!: HTMLDivElement;

  const follow = () => (setTrouble(), board.follow(leaving.signal).catch((error: Error) => setTrouble(error.message)));
  const fit = () =>
    tools.setView(
      fitting(
        board.all().map((it) => it.box),
        frame.clientWidth,
        frame.clientHeight,
      ),
    );
  const clear = (everybody: boolean) => (setClearing(false), edits.clear(everybody));
  const isEmpty = () => !board.all().length;

  async function save() {
    const href = URL.createObjectURL(await board.svg());
    Object.assign(document.createElement("a"), { href, download: `${pool.status().pool} board.svg` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }

  function pressed(event: KeyboardEvent) {
    const key = event.key.toLowerCase();
    if (!(event.ctrlKey || event.metaKey) || !["z", "y"].includes(key)) return;
    event.preventDefault();
    (key === "y" || event.shiftKey ? edits.redo : edits.undo)();
  }

  follow();
  onCleanup(() => leaving.abort());
  createEffect(on(board.loaded, (loaded) => loaded && tools.view() === HOME && !tools.flowing() && fit()));
  createEffect(() => {
    const timer = setTimeout(speak, STILL_MS, summary());
    onCleanup(() => clearTimeout(timer));
  });

  return (
    <div class="board" onKeyDown={pressed}>
      <h2 class="spoken">{t("Board")}</h2>
      <div class="board-bar">
        <Pens tools={tools} />
        <div role="group" aria-label={t("Changes")} class="board-last">
          <Button name="Undo" off={!edits.canUndo()} act={edits.undo} />
          <Button name="Redo" off={!edits.canRedo()} act={edits.redo} />
          <Button name="Export as SVG" off={isEmpty()} act={() => app.attempt(save())} />
          <Button
            name="Clear"
            off={board.moderator() ? isEmpty() : !board.all().some(board.isMine)}
            act={() => setClearing(true)}
          />
        </div>
      </div>
      <Show when={trouble()}>
        <p class="note bad row" role="alert">
          <span class="grow">{t("The board is not kept up to date: {reason}", { reason: trouble() })}</span>
          <button onClick={follow}>{t("Try again")}</button>
        </p>
      </Show>
      <Show when={board.partial()}>
        <p class="note warn">{t("Somebody has drawn more than this page can show. The export has all of it.")}</p>
      </Show>
      <div ref={frame} class="board-frame" dir="ltr">
        <Surface board={board} edits={edits} tools={tools} fit={fit} />
        <Show when={board.loaded() && isEmpty() && !edits.wet().length && !tools.flowing()}>
          <p class="board-empty empty" dir="auto">
            {t("Draw something. Everybody in the pool sees it as soon as you lift the pen.")}
          </p>
        </Show>
      </div>
      <div class="board-bar">
        <p id="board-summary" class="grow muted small">
          {summary()}
        </p>
        <span class="spoken" aria-live="polite">
          {spoken()}
        </span>
        <div role="group" aria-label={t("Zoom")}>
          <Button name="Zoom out" act={() => tools.zoom(0.8)} />
          <button
            class="quiet small board-zoom"
            title={t("Back to 100%")}
            onClick={() => tools.zoom(HOME.scale / tools.view().scale)}
          >
            {Math.round((100 * tools.view().scale) / HOME.scale)}%
          </button>
          <Button name="Zoom in" act={() => tools.zoom(1.25)} />
          <Button name="Show all" act={fit} />
        </div>
      </div>
      <Show when={clearing()}>
        <Dialog title={t("Clear the board")} onClose={() => setClearing(false)}>
          <p>{t("The strokes go from everybody's board. This can't be undone.")}</p>
          <div class="row">
            <button class="danger" onClick={() => clear(false)}>
              {t("Erase mine")}
            </button>
            <Show when={board.moderator()}>
              <button class="danger" onClick={() => clear(true)}>
                {t("Erase everybody's")}
              </button>
            </Show>
          </div>
        </Dialog>
      </Show>
    </div>
  );
}
