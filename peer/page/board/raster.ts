// Strokes into pixels. A canvas's path has one width, so pressure would take a path for every segment, each outlined and
// filled by itself. Here a pixel is inked by how far it is from the segment, which needs no graphics card to be fast.

import { shade } from "./colours";
import { type View, radius } from "./geometry";
import type { Stroke } from "./strokes";

/** Points nearer than so many pixels to the last one are skipped, which cuts the tightest corners. */
const STEP_MIN = 3;
/** However far one zooms out, a line stays visible. */
const RADIUS_MIN = 0.35;
/** Pixels after which a stroke is left unfinished: a broad one may cross the screen two thousand times. */
const WORK_AT_ONCE = 1_000_000;

export class Raster {
  readonly image: ImageData;
  private readonly pixels: Int32Array;
  /** Of each pixel: the number of the last stroke on it, times 256, and how much of it that covers. Joints are inked once. */
  private readonly marks: Int32Array;
  private mark = 0;
  private ink = 0;
  /** Where the stroke that was left unfinished goes on: its last point drawn, or 0. */
  private resumeAt = 0;

  constructor(
    readonly width: number,
    readonly height: number,
  ) {
    this.image = new ImageData(width, height);
    this.pixels = new Int32Array(this.image.data.buffer);
    this.marks = new Int32Array(width * height);
  }

  clear([red, green, blue]: number[]) {
    this.pixels.fill((255 << 24) | (blue << 16) | (green << 8) | red);
    this.marks.fill((this.mark = this.resumeAt = 0));
  }

  /** Whether the last stroke has to be given again. */
  get isAmid() {
    return this.resumeAt > 0;
  }

  /** Draws on top of what is there, or some of it. Answers about how many pixels that took. */
  stroke({ ink, box }: Stroke, { x, y, scale }: View, dark: boolean): number {
    // Whole numbers are the middles of pixels.
    const left = (this.width - 1) / 2 - x * scale;
    const top = (this.height - 1) / 2 - y * scale;
    if (box.right * scale + left < -1 || box.left * scale + left > this.width) return 1;
    if (box.bottom * scale + top < -1 || box.top * scale + top > this.height) return 1;
    const rgb = shade(ink.colour, dark);
    this.ink = (255 << 24) | ((rgb & 255) << 16) | (rgb & 0xff00) | (rgb >> 16);
    if (!this.isAmid) this.mark += 256;
    const { points } = ink;
    let work = points.length;
    for (let from = this.resumeAt, to = from && from + 3; to < points.length; to += 3) {
      const dx = (points[to] - points[from]) * scale;
      const dy = (points[to + 1] - points[from + 1]) * scale;
      if (dx * dx + dy * dy < STEP_MIN * STEP_MIN && to + 3 < points.length) continue;
      const first = Math.max(radius(ink.width, points[from + 2]) * scale, RADIUS_MIN) + 0.5;
      const last = Math.max(radius(ink.width, points[to + 2]) * scale, RADIUS_MIN) + 0.5;
      work += this.segment(points[from] * scale + left, points[from + 1] * scale + top, dx, dy, first, last);
      from = this.resumeAt = to;
      if (work > WORK_AT_ONCE && to > 0 && to + 3 < points.length) return work;
    }
    this.resumeAt = 0;
    return work;
  }

  /** `first` and `last`: how far from each end its ink has faded to nothing. */
  private segment(x: number, y: number, dx: number, dy: number, first: number, last: number): number {
    const { pixels, marks, mark, ink, width, height } = this;
    const reach = first > last ? first : last;
    const left = Math.max(((dx < 0 ? x + dx : x) - reach + 1) | 0, 0);
    const right = Math.min(((dx < 0 ? x : x + dx) + reach) | 0, width - 1);
    const top = Math.max(((dy < 0 ? y + dy : y) - reach + 1) | 0, 0);
    const bottom = Math.min(((dy < 0 ? y : y + dy) + reach) | 0, height - 1);
    const squared = dx * dx + dy * dy + 1e-9;
    const alongX = dx / squared;
    const alongY = dy / squared;
    // Of each row, only what lies near the line through the segment is looked at.
    const isFlat = dy * dy < 1;
    const slope = isFlat ? 0 : dx / dy;
    const half = isFlat ? 1e8 : (reach * Math.sqrt(squared)) / Math.abs(dy);
    let work = 0;
    for (let row = top; row <= bottom; row++) {
      const py = row - y;
      const begin = Math.max((x + py * slope - half + 1) | 0, left);
      const end = Math.min((x + py * slope + half) | 0, right);
      for (let column = begin, at = row * width + begin; column <= end; column++, at++, work++) {
        const had = Math.max(marks[at] - mark, 0);
        if (had === 255) continue;
        const px = column - x;
        // Held between 0 and 1, without a branch.
        const far = px * alongX + py * alongY;
        const along = (Math.abs(far) - Math.abs(far - 1) + 1) * 0.5;
        const offX = px - along * dx;
        const offY = py - along * dy;
        const cover = Math.min(
          ((first + along * (last - first) - Math.sqrt(offX * offX + offY * offY)) * 255) | 0,
          255,
        );
        if (cover <= had) continue;
        marks[at] = mark + cover;
        const share = ((cover - had) * SHARES[had]) >> 16;
        const below = pixels[at];
        const redAndBlue = (Math.imul(ink & 0xff00ff, share) + Math.imul(below & 0xff00ff, 256 - share)) >> 8;
        const green = (Math.imul(ink & 0xff00, share) + Math.imul(below & 0xff00, 256 - share)) >> 8;
        pixels[at] = (255 << 24) | (redAndBlue & 0xff00ff) | (green & 0xff00);
      }
    }
    return work;
  }
}

/** By how much of a pixel is covered: which share of the rest one step more is, where all of it is 2 ** 24. */
const SHARES = Int32Array.from({ length: 255 }, (_, had) => Math.ceil(2 ** 24 / (255 - had)));
