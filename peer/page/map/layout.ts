// Where devices are drawn: a small pool on a ring, a large one as its tree, from the centre outwards.

import type { MappedDevice } from "../api";

export type Point = { x: number; y: number };

/** From the middle to the outermost devices. */
const RADIUS = 200;
const DOT_RADIUS_MAX = 22;

const polar = (turn: number, radius: number): Point => ({
  x: -radius * Math.cos(2 * Math.PI * turn),
  y: -radius * Math.sin(2 * Math.PI * turn),
});

/** Each panel's part of the circle, in turns: as wide as the tips of the tree below it need. */
function sectors(panels: string[]) {
  const sorted = [...new Set(panels)].sort();
  const tips = sorted.filter((panel, index) => !sorted[index + 1]?.startsWith(panel));
  return new Map(
    sorted.map((panel) => {
      const isBelow = (tip: string) => tip.startsWith(panel);
      const width = tips.filter(isBelow).length / tips.length;
      return [panel, { width, turn: tips.findIndex(isBelow) / tips.length + width / 2 }];
    }),
  );
}

/** A point for each device, and a radius at which no two dots touch. */
export function layout(devices: MappedDevice[]): { points: Point[]; dot: number } {
  const panels = sectors(devices.flatMap(({ place }) => place?.panel.join("") ?? []));
  const unseated = devices.filter(({ place }) => !place);
  const rings = Math.max(0, ...[...panels.keys()].map((panel) => panel.length)) + Math.min(unseated.length, 1);
  // The outer rings are the crowded ones, and gain by lying further out.
  const ring = (level: number) => RADIUS * (level / rings) ** 0.75;
  const rooms = [...panels].map(([{ length: level }, { width }]) =>
    Math.min(RADIUS - ring(rings - 1), 2 * Math.PI * ring(level) * width),
  );
  // A panel is a triangle of seats, a little under five radii across.
  const dot = Math.min(DOT_RADIUS_MAX, Math.min(...rooms) / 5.2, (2.5 * RADIUS) / unseated.length);
  const points = devices.map((device) => {
    if (devices.length === 1) return { x: 0, y: 0 };
    if (!device.place) return polar(unseated.indexOf(device) / unseated.length, RADIUS);
    const { panel, seat } = device.place;
    const { turn } = panels.get(panel.join(""))!;
    const [middle, offset] = [polar(turn, ring(panel.length)), polar(turn + seat / 3, dot * 1.35)];
    return { x: middle.x + offset.x, y: middle.y + offset.y };
  });
  return { points, dot };
}
