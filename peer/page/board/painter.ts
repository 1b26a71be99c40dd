// Keeps a canvas like the board, without ever holding the page up for long.
//
// Strokes are rastered in slices; new ones on top are added to what is there. Until a picture is finished, the last one
// is shown, moved to where it belongs now. What is still under the pen lies on a second canvas, which costs next to nothing.

import type { Ink } from "../api";
import { css } from "./colours";
import { type View, radius } from "./geometry";
import { Raster } from "./raster";
import type { Stroke } from "./strokes";

/** Size in the screen's own pixels, how many of them make one of the page's, and red, green and blue. */
export type Paper = { width: number; height: number; ratio: number; colour: number[]; dark: boolean };
type Scene = { paper: Paper; view: View; strokes: Stroke[] };

const SLICE_MS = 30;
/** Pixels between two looks at the clock. */
const WORK_UNTIMED = 50_000;
/** A picture that takes longer is shown as it grows, and is given up for a newer one. */
const PATIENCE_MS = 400;

export class Painter {
  #wanted!: Scene;
  #job?: Scene & { drawn: number; began: number };
  #shown?: View;
  #raster = new Raster(1, 1);
  #slices = new MessageChannel();
  #busy = false;

  constructor(private canvas: HTMLCanvasElement) {
    this.#slices.port1.onmessage = () => this.#work();
  }

  show(scene: Scene) {
    this.#wanted = scene;
    this.#place();
    if (!this.#busy) requestAnimationFrame(() => this.#work());
    this.#busy = true;
  }

  stop = () => this.#slices.port1.close();

  #work() {
    const now = performance.now();
    const job = (this.#job = this.#next(now));
    const view = { ...job.view, scale: job.view.scale * job.paper.ratio };
    while (job.drawn < job.strokes.length && performance.now() - now < SLICE_MS) {
      for (let work = 0; job.drawn < job.strokes.length && work < WORK_UNTIMED;) {
        work += this.#raster.stroke(job.strokes[job.drawn], view, job.paper.dark);
        if (!this.#raster.isAmid) job.drawn++;
      }
    }
    const isFinished = job.drawn === job.strokes.length;
    if (isFinished || now - job.began > PATIENCE_MS) {
      sized(this.canvas, job.paper).putImageData(this.#raster.image, 0, 0);
      this.#shown = job.view;
      this.#place();
    }
    if (!isFinished) return this.#slices.port2.postMessage(null);
    // For the browser's profiler.
    performance.clearMeasures("board");
    performance.measure("board", { start: job.began, detail: job.drawn });
    this.#busy = false;
    const wanted = this.#wanted;
    if (wanted.view !== job.view || wanted.paper !== job.paper || wanted.strokes !== job.strokes) this.show(wanted);
  }

  #next(now: number) {
    const [job, { paper, view, strokes }] = [this.#job, this.#wanted];
    const isUnderWay = job && job.drawn < job.strokes.length;
    if (isUnderWay && now - job.began < 2 * PATIENCE_MS) return job;
    if (job?.paper === paper && job.view === view && job.strokes.every((it, at) => it === strokes[at])) {
      return { ...job, strokes, began: isUnderWay ? job.began : now };
    }
    const { width, height } = paper;
    if (this.#raster.width !== width || this.#raster.height !== height) this.#raster = new Raster(width, height);
    this.#raster.clear(paper.colour);
    return { paper, view, strokes, drawn: 0, began: now };
  }

  #place() {
    const { view } = this.#wanted;
    const shown = this.#shown ?? view;
    const [x, y] = [(shown.x - view.x) * view.scale, (shown.y - view.y) * view.scale];
    this.canvas.style.transform = `translate(${x}px, ${y}px) scale(${view.scale / shown.scale})`;
  }
}

function sized(canvas: HTMLCanvasElement, { width, height }: Paper) {
  if (canvas.width !== width || canvas.height !== height) Object.assign(canvas, { width, height });
  return canvas.getContext("2d")!;
}

/** Shows the few strokes that are not on the board yet. */
export function paintWet(canvas: HTMLCanvasElement, paper: Paper, view: View, inks: Ink[]) {
  const [context, scale] = [sized(canvas, paper), view.scale * paper.ratio];
  context.reset();
  context.setTransform(scale, 0, 0, scale, paper.width / 2 - view.x * scale, paper.height / 2 - view.y * scale);
  context.lineCap = "round";
  for (const { colour, width, points } of inks) {
    context.strokeStyle = css(colour, paper.dark);
    for (let to = 0, from = 0; to < points.length; from = to, to += 3) {
      context.lineWidth = radius(width, points[from + 2]) + radius(width, points[to + 2]);
      context.beginPath();
      // Some browsers draw no line that has no length.
      context.moveTo(points[from] + 0.2, points[from + 1]);
      context.lineTo(points[to], points[to + 1]);
      context.stroke();
    }
  }
}
