// Where things are on the board, in its units, and which part of it is looked at.

import type { Ink } from "../api";

/** Units in a pixel, at 100 %. */
export const UNITS = 4;
/** As in proto/src/limits.rs. */
export const REACH_MAX = 1 << 20;
export const POINTS_MAX = 2_000;
/** Of whatever senses none. */
export const PRESSURE = 128;

export type Point = { x: number; y: number };
export type Box = { left: number; top: number; right: number; bottom: number };
/** The point in the middle of the screen, and pixels to a unit. */
export type View = Point & { scale: number };
export const HOME: View = { x: 0, y: 0, scale: 1 / UNITS };

export const clamp = (value: number, least: number, most: number) => Math.min(Math.max(value, least), most);
export const within = (units: number) => clamp(units, -REACH_MAX, REACH_MAX);
export const apart = (one: Point, other: Point) => Math.hypot(one.x - other.x, one.y - other.y);
export const radius = (width: number, pressure: number) => (width * (pressure + 42)) / 340;

/** What lies under a place on the screen, given in pixels from its middle. */
export const under = (view: View, at: Point) => ({ x: view.x + at.x / view.scale, y: view.y + at.y / view.scale });

/** The view in which what was under `from` is under `to`, and larger by a factor. */
export function moved(view: View, from: Point, to: Point, factor = 1): View {
  const held = under(view, from);
  const scale = clamp(view.scale * factor, 0.01 / UNITS, 8 / UNITS);
  return { x: within(held.x - to.x / scale), y: within(held.y - to.y / scale), scale };
}

export function boxOf({ points, width }: Ink): Box {
  let [left, top, right, bottom] = [points[0], points[1], points[0], points[1]];
  for (let at = 3; at < points.length; at += 3) {
    left = Math.min(left, points[at]);
    right = Math.max(right, points[at]);
    top = Math.min(top, points[at + 1]);
    bottom = Math.max(bottom, points[at + 1]);
  }
  return { left: left - width, top: top - width, right: right + width, bottom: bottom + width };
}

/** The view that shows all of these on a screen of this size, at 100 % at most. */
export function fitting(boxes: Box[], width: number, height: number): View {
  if (!boxes.length) return HOME;
  const edge = (side: keyof Box, pick = Math.min) => boxes.reduce((far, box) => pick(far, box[side]), boxes[0][side]);
  const [left, top, right, bottom] = [edge("left"), edge("top"), edge("right", Math.max), edge("bottom", Math.max)];
  const scale = Math.min((0.9 * width) / (right - left), (0.9 * height) / (bottom - top), HOME.scale);
  return moved({ x: (left + right) / 2, y: (top + bottom) / 2, scale: 1 }, HOME, HOME, scale);
}

/** Whether a stroke comes within `reach` of a point. */
export function touches({ ink, box }: { ink: Ink; box: Box }, { x, y }: Point, reach: number): boolean {
  if (x + reach < box.left || x - reach > box.right || y + reach < box.top || y - reach > box.bottom) return false;
  const { points } = ink;
  for (let to = 0, from = 0; to < points.length; from = to, to += 3) {
    const [dx, dy] = [points[to] - points[from], points[to + 1] - points[from + 1]];
    const [px, py] = [x - points[from], y - points[from + 1]];
    const along = clamp((px * dx + py * dy) / (dx * dx + dy * dy || 1), 0, 1);
    if (Math.hypot(px - along * dx, py - along * dy) <= reach + radius(ink.width, points[to + 2])) return true;
  }
  return false;
}
