// The paper, and how mice, pens, fingers and keys move the tools over it.

import { batch, createEffect, createMemo, createSignal, onCleanup, onMount } from "solid-js";
import { t } from "../i18n";
import type { Edits } from "./edits";
import { HOME, PRESSURE, type Point, apart, clamp } from "./geometry";
import { Painter, type Paper, paintWet } from "./painter";
import type { Strokes } from "./strokes";
import type { Gesture, Tool, Tools } from "./tools";
import { LABELS } from "./labels";

const ARROWS: Record<string, number[]> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};
const TOOL_KEYS: Record<string, Tool> = { p: "Pen", e: "Eraser", m: "Move" };
/** Bits of `PointerEvent.buttons`. */
const [MIDDLE_OR_RIGHT, PENS_ERASER] = [6, 32];

const pressureOf = (event: PointerEvent) => (event.pointerType === "pen" ? Math.round(event.pressure * 255) : PRESSURE);
const between = (one: Point, other: Point) => ({ x: (one.x + other.x) / 2, y: (one.y + other.y) / 2 });

/** Follows an element's size and colour. */
function watchPaper(element: HTMLElement) {
  const measure = (): Paper => {
    const ratio = Math.min(devicePixelRatio, 2);
    const [width, height] = [element.clientWidth, element.clientHeight].map((it) => Math.round(it * ratio) || 1);
    const colour = getComputedStyle(element).backgroundColor.match(/\d+/g)?.map(Number) ?? [255, 255, 255];
    return { width, height, ratio, colour, dark: colour[1] < 128 };
  };
  const [paper, setPaper] = createSignal(measure());
  const update = () => setPaper(measure());
  const [size, theme] = [new ResizeObserver(update), new MutationObserver(update)];
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  size.observe(element);
  theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  scheme.onchange = update;
  onCleanup(() => (size.disconnect(), theme.disconnect(), (scheme.onchange = null)));
  return paper;
}

export function Surface(props: { board: Strokes; edits: Edits; tools: Tools; fit(): void }) {
  const { board, edits, tools } = props;
  let surface!: HTMLDivElement, dry!: HTMLCanvasElement, wet!: HTMLCanvasElement;
  const [cursor, setCursor] = createSignal<Point>(HOME);
  const [byKeys, setByKeys] = createSignal(true);
  const [spoken, speak] = createSignal("");
  /** `pointer` is none for the keyboard. */
  let active: { gesture: Gesture; pointer?: number } | undefined;
  const fingers = new Map<number, Point>();
  /** Once a pen was used, fingers only move the paper: a hand rests on it. */
  let hasPen = false;

  onMount(() => {
    const [paper, painter] = [watchPaper(surface), new Painter(dry)];
    const strokes = createMemo(() => board.all().filter((it) => !edits.rubbed().has(it)));
    createEffect(() => painter.show({ paper: paper(), view: tools.view(), strokes: strokes() }));
    createEffect(() => paintWet(wet, paper(), tools.view(), edits.wet().concat(tools.flowing() ?? [])));
    onCleanup(painter.stop);
  });

  function placeOf(event: MouseEvent): Point {
    const { x, y, width, height } = surface.getBoundingClientRect();
    return { x: event.clientX - x - width / 2, y: event.clientY - y - height / 2 };
  }

  function end(keep: boolean) {
    batch(() => active?.gesture.end(keep));
    active = undefined;
  }

  function down(event: PointerEvent) {
    const isFinger = event.pointerType === "touch";
    if (isFinger && active?.pointer !== undefined && !fingers.has(active.pointer)) return;
    // What a first finger has drawn was the beginning of a pinch, or a palm.
    end(fingers.size === 0);
    setByKeys(false);
    surface.setPointerCapture(event.pointerId);
    hasPen ||= event.pointerType === "pen";
    if (!isFinger) fingers.clear();
    else if (fingers.set(event.pointerId, placeOf(event)).size > 1) return;
    const moves = event.buttons & MIDDLE_OR_RIGHT || (isFinger && hasPen);
    const tool = event.buttons & PENS_ERASER ? "Eraser" : moves ? "Move" : tools.tool();
    active = { gesture: tools.begin(tool, placeOf(event), pressureOf(event)), pointer: event.pointerId };
  }

  function move(event: PointerEvent) {
    if (fingers.has(event.pointerId)) {
      const [a, b] = fingers.values();
      const [c, d] = fingers.set(event.pointerId, placeOf(event)).values();
      if (b) tools.shift(between(a, b), between(c, d), (apart(c, d) || 1) / (apart(a, b) || 1));
    }
    if (active?.pointer !== event.pointerId) return;
    const [{ gesture }, samples] = [active, event.getCoalescedEvents?.() ?? []];
    batch(() => (samples.length ? samples : [event]).forEach((it) => gesture.move(placeOf(it), pressureOf(it))));
  }

  function up(event: PointerEvent) {
    fingers.delete(event.pointerId);
    if (active?.pointer === event.pointerId) end(event.type === "pointerup");
  }

  function wheel(event: WheelEvent) {
    event.preventDefault();
    const [x, y] = [event.deltaX, event.deltaY].map((delta) => delta * (event.deltaMode ? 20 : 1));
    if (event.ctrlKey || event.metaKey) tools.zoom(Math.exp(-clamp(y, -25, 25) / 100), placeOf(event));
    else tools.shift({ x, y }, HOME);
  }

  /** The paper moves where the cursor would leave it. */
  function step([x, y]: number[], pixels: number) {
    const to = { x: cursor().x + x * pixels, y: cursor().y + y * pixels };
    const [across, along] = [surface.clientWidth / 2 - 16, surface.clientHeight / 2 - 16];
    if (tools.tool() !== "Move") setCursor({ x: clamp(to.x, -across, across), y: clamp(to.y, -along, along) });
    if (apart(to, cursor())) tools.shift(to, cursor());
    active?.gesture.move(cursor(), PRESSURE);
  }

  function toggle() {
    if (active) end(true);
    else active = { gesture: tools.begin(tools.tool(), cursor(), PRESSURE) };
    speak(active ? t("{tool} down", { tool: LABELS[tools.tool()] }) : t("{tool} up", { tool: LABELS[tools.tool()] }));
  }

  function pressed(event: KeyboardEvent) {
    const { key } = event;
    if (key === "Escape") return end(false);
    if (event.ctrlKey || event.metaKey || event.altKey || active?.pointer !== undefined) return;
    if (key in ARROWS) (setByKeys(true), step(ARROWS[key], event.shiftKey ? 2 : 16));
    else if (key === " " || key === "Enter") (setByKeys(true), event.repeat || toggle());
    else if (key in TOOL_KEYS) (end(true), speak(LABELS[tools.setTool(TOOL_KEYS[key])]));
    else if (["+", "=", "-"].includes(key)) tools.zoom(key === "-" ? 0.8 : 1.25);
    else if (key === "0") props.fit();
    else return;
    event.preventDefault();
  }

  return (
    <div
      ref={surface}
      class="board-surface"
      classList={{ "board-by-keys": byKeys() }}
      data-tool={tools.tool()}
      role="application"
      aria-label={t("Drawing surface")}
      aria-describedby="board-summary board-keys"
      tabindex="0"
      onPointerDown={down}
      onPointerMove={move}
      onPointerUp={up}
      onPointerCancel={up}
      onContextMenu={(event) => event.preventDefault()}
      on:wheel={{ handleEvent: wheel, passive: false }}
      onKeyDown={pressed}
      onBlur={() => (end(true), document.hasFocus() && setByKeys(true))}
    >
      <canvas ref={dry} />
      <canvas ref={wet} />
      <span class="board-cursor" style={{ translate: `${cursor().x}px ${cursor().y}px` }} />
      <p id="board-keys" class="board-keys note small" dir="auto">
        {t(
          "Arrows move, with Shift finely. Space puts the pen down and lifts it. P pen, E eraser, M move, + and − zoom, 0 shows all.",
        )}
      </p>
      <span class="spoken" aria-live="polite">
        {spoken()}
      </span>
    </div>
  );
}
