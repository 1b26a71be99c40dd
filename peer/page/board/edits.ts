// What this page does to the board: shown at once, carried out in order, and undone.
//
// An erased stroke never comes back. To undo its erasing is to draw it anew, which only its author's account does.

import { createSignal } from "solid-js";
import type { Ink } from "../api";
import type { App } from "../context";
import { t } from "../i18n";
import type { Stroke, Strokes } from "./strokes";

type Step = { drawn: boolean; strokes: { id: string; ink: Ink }[] };
export type Edits = ReturnType<typeof createEdits>;

const STEPS_MAX = 200;

export function createEdits(board: Strokes, app: App) {
  /** Drawn, and not yet on the board. */
  const [wet, setWet] = createSignal<Ink[]>([]);
  /** Rubbed out, and not yet off it. */
  const [rubbed, setRubbed] = createSignal(new Set<Stroke>());
  const [done, setDone] = createSignal<Step[]>([]);
  const [undone, setUndone] = createSignal<Step[]>([]);
  /** Erased stroke -> the one that was drawn for it. */
  const successors = new Map<string, string>();
  const current = (id: string): string => (successors.has(id) ? current(successors.get(id)!) : id);

  let queue: Promise<unknown> = Promise.resolve();
  const inTurn = (work: () => Promise<unknown>) => (queue = queue.then(() => app.attempt(work())));
  const remember = (step: Step) => (setDone([...done().slice(1 - STEPS_MAX), step]), setUndone([]));

  async function reverse({ drawn, strokes }: Step): Promise<Step> {
    if (!strokes.length) app.notify(t("What others had drawn can't be brought back."));
    else if (drawn) await board.erase(strokes.map((it) => current(it.id)));
    else for (const it of strokes) successors.set(current(it.id), await board.draw(it.ink));
    return { drawn: !drawn, strokes };
  }

  return {
    wet,
    rubbed,
    canUndo: () => done().length > 0 || board.all().some(board.isMine),
    canRedo: () => undone().length > 0,

    async draw(ink: Ink) {
      setWet([...wet(), ink]);
      await inTurn(async () => remember({ drawn: true, strokes: [{ id: await board.draw(ink), ink }] }));
      setWet(wet().filter((it) => it !== ink));
    },

    rub: (strokes: Stroke[]) => setRubbed(new Set([...rubbed(), ...strokes])),

    /** Ends the rubbing of these: they are erased, or shown again. */
    async lift(strokes: Set<Stroke>, erase: boolean) {
      if (erase) {
        await inTurn(async () => {
          const own = board.all().filter((it) => strokes.has(it) && board.isMine(it));
          await board.erase([...strokes].map((it) => it.id));
          remember({ drawn: false, strokes: own });
        });
      }
      setRubbed(new Set([...rubbed()].filter((it) => !strokes.has(it))));
    },

    clear: (everybody: boolean) => inTurn(() => board.clear(everybody).then(() => (setDone([]), setUndone([])))),

    /** Beyond what this page remembers, it takes one's newest stroke. */
    undo: () =>
      inTurn(async () => {
        const newest = board.all().findLast(board.isMine);
        const step = done().at(-1) ?? (newest && { drawn: true, strokes: [newest] });
        if (!step) return;
        const reversed = await reverse(step);
        if (step.strokes.length) setUndone([...undone(), reversed]);
        setDone(done().slice(0, -1));
      }),

    redo: () =>
      inTurn(async () => {
        const step = undone().at(-1);
        if (!step) return;
        setDone([...done(), await reverse(step)]);
        setUndone(undone().slice(0, -1));
      }),
  };
}
