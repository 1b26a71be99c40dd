// What the pen, the eraser and the hand do between touching the board and leaving it, whatever moves them.

import { createSignal } from "solid-js";
import type { Ink } from "../api";
import type { App } from "../context";
import { t } from "../i18n";
import { COLOURS } from "./colours";
import type { Edits } from "./edits";
import { HOME, POINTS_MAX, type Point, apart, moved, touches, under, within } from "./geometry";
import type { Stroke, Strokes } from "./strokes";

export type Tool = "Pen" | "Eraser" | "Move";
export type Tools = ReturnType<typeof createTools>;
/** Places are in pixels from the middle of the screen. One that ends without `keep` leaves nothing. */
export type Gesture = { move(to: Point, pressure: number): void; end(keep: boolean): void };

export const WIDTHS = { Thin: 8, Medium: 16, Thick: 44 };
/** Pixels that the pen moves before there is a new point. */
const STEP_MIN = 1.5;
const ERASER_PIXELS = 9;

export function createTools(board: Strokes, edits: Edits, app: App) {
  const [tool, setTool] = createSignal<Tool>("Pen");
  const [colour, setColour] = createSignal(COLOURS.Black);
  const [width, setWidth] = createSignal(WIDTHS.Medium);
  const [view, setView] = createSignal(HOME);
  /** What is under the pen. */
  const [flowing, setFlowing] = createSignal<Ink | undefined>(undefined, { equals: false });

  function pen(): Gesture {
    let ink: Ink = { colour: colour(), width: width(), points: [] };
    let last: Point | undefined;
    return {
      move(to, pressure) {
        const point = under(view(), to);
        if (last && apart(last, point) * view().scale < STEP_MIN) return;
        last = point;
        if (ink.points.length === 3 * POINTS_MAX) {
          edits.draw(ink);
          ink = { ...ink, points: ink.points.slice(-3) };
        }
        ink.points.push(Math.round(within(point.x)), Math.round(within(point.y)), pressure);
        setFlowing(ink);
      },
      end(keep) {
        if (keep) edits.draw(ink);
        setFlowing();
      },
    };
  }

  function eraser(last: Point): Gesture {
    const rubbed = new Set<Stroke>();
    let metOthers = false;
    return {
      move(to) {
        const [steps, reach] = [Math.ceil(apart(last, to) / ERASER_PIXELS) || 1, ERASER_PIXELS / view().scale];
        const way = Array.from({ length: steps }, (_, back) =>
          under(view(), { x: to.x + ((last.x - to.x) * back) / steps, y: to.y + ((last.y - to.y) * back) / steps }),
        );
        last = to;
        const met = board.all().filter((it) => way.some((point) => touches(it, point, reach)) && !rubbed.has(it));
        const allowed = met.filter((it) => board.moderator() || board.isMine(it));
        metOthers ||= allowed.length < met.length;
        allowed.forEach((it) => rubbed.add(it));
        if (allowed.length) edits.rub(allowed);
      },
      end(keep) {
        if (rubbed.size) edits.lift(rubbed, keep);
        else if (keep && metOthers) app.notify(t("Only owners and admins can erase what others have drawn."));
      },
    };
  }

  const shift = (from: Point, to: Point, factor = 1) => setView(moved(view(), from, to, factor));
  const hand = (last: Point): Gesture => ({ move: (to) => (shift(last, to), (last = to)), end() {} });

  function begin(tool: Tool, at: Point, pressure: number): Gesture {
    const gesture = { Pen: pen, Eraser: eraser, Move: hand }[tool](at);
    gesture.move(at, pressure);
    return gesture;
  }

  const zoom = (factor: number, at: Point = HOME) => shift(at, at, factor);
  return { tool, setTool, colour, setColour, width, setWidth, view, setView, flowing, begin, shift, zoom };
}
