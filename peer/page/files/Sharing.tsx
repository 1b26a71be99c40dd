// Getting files on offer: dropped anywhere or picked, then read one offer at a time, with progress and a way out.

import {
  type Accessor,
  For,
  type ParentProps,
  Show,
  createContext,
  createSignal,
  onCleanup,
  useContext,
} from "solid-js";
import type { Event, Events } from "../api";
import { useApp, usePool } from "../context";
import { createPathPicker } from "../desktop/files";
import { isDraggingPaths } from "../desktop/shell";
import type { Picked } from "../device";
import { bytes, t, tx } from "../i18n";
import { route } from "../shell/route";
import { Icon } from "../ui/Icon";
import { lazyDialog } from "../ui/lazyDialog";
import type { Attachment } from "../unsent/attachments";
import { useUnsent } from "../unsent/Unsent";
import { cameraFiles, hasCameraPaths, playableType } from "./media";
import { ICONS, Name } from "./parts";
import { type Selection, chosen, dropped, listed, withDistinctNames } from "./picking";
import { PreviewsContext, createPreviews } from "./previews";
import { makeThumbnails } from "./thumbnails";
import { TransfersContext, createTransfers } from "./transfers";
import { UnsentCard } from "./UnsentCard";
import "./files.css";
import "./media.css";

const SendDialog = lazyDialog(async () => (await import("./SendDialog")).SendDialog);

/** `to` is a login name or `name/device`, for a whisper. */
export interface Shares {
  pick(to?: string): void;
  pickFolder(to?: string): void;
  /** Takes what another app has shared, and returns whether it is stored. Photos and videos get a caption first. */
  receive(files: File[], origin: string): Promise<boolean>;
  /** Offers an attachment that is stored. */
  offer(id: string, picked: Picked[]): void;
  /** Asks for a caption first, whatever the files are. */
  review(files: File[], to?: string): void;
  /** Says whom dropped files are for, until the calling component goes. The last to call has the word. */
  aim(to: Accessor<string | undefined>): void;
}

const SharesContext = createContext<Shares>();
export const useSharing = () => useContext(SharesContext)!;

type Step = { doing: string; counts?: Events["hashing"] };
type Job = { name: string; step: Accessor<Step>; cancel(): void };
/** `replaces` is an attachment whose files were picked again. */
type Intent = { to?: string; needsReview?: boolean; origin?: string; replaces?: Attachment };

/** Whether files are being dragged over the window. */
function watchDrops(onDrop: (data: DataTransfer) => void): Accessor<boolean> {
  // The next element is entered before the last one is left.
  const [over, setOver] = createSignal<EventTarget | null>(null);
  const gone = new AbortController();
  onCleanup(() => gone.abort());
  for (const name of ["dragenter", "dragover", "dragleave", "drop"] as const) {
    const listen = (event: DragEvent) => {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      if (name === "dragenter" || name === "dragover") setOver(event.target);
      else if (name === "drop" || event.target === over()) setOver(null);
      if (name === "drop") onDrop(event.dataTransfer);
    };
    window.addEventListener(name, listen, { signal: gone.signal });
  }
  return () => over() !== null;
}

const JobCard = (props: { job: Job }) => (
  <div class="files-card">
    <div class="files-head">
      <strong class="grow">
        <Name of={props.job.name} />
      </strong>
      <button
        class="small"
        aria-label={t("Cancel sharing {name}", { name: props.job.name })}
        onClick={() => props.job.cancel()}
      >
        {t("Cancel")}
      </button>
    </div>
    <progress
      aria-label={props.job.step().doing}
      value={props.job.step().counts?.done_bytes ?? 0}
      max={props.job.step().counts?.total_bytes || 1}
    />
    <p class="small muted">
      {props.job.step().doing}
      <Show when={props.job.step().counts}>
        {(it) => <> · {t("{part} of {total}", { part: bytes(it().done_bytes), total: bytes(it().total_bytes) })}</>}
      </Show>
    </p>
  </div>
);

export function Sharing(props: ParentProps) {
  const { device, attempt, notify } = useApp();
  const pool = usePool();
  const transfers = createTransfers();
  const previews = createPreviews(transfers);
  const [jobs, setJobs] = createSignal<Job[]>([]);
  const [aims, setAims] = createSignal<Accessor<string | undefined>[]>([]);
  const aimed = () => aims().at(-1)?.();
  let queue: Promise<unknown> = Promise.resolve();
  const { attachments, busy } = useUnsent();
  const gone = new AbortController();
  onCleanup(() => gone.abort());

  /** Attachments that wait for the dialog, which shows the first. */
  const [waiting, setWaiting] = createSignal<{ id: string; picked: Picked[]; to?: string; release(): void }[]>([]);
  function review(id: string, picked: Picked[]) {
    const stored = attachments.get(id);
    if (stored) setWaiting([...waiting(), { id, picked, to: stored.to, release: busy.hold(id) }]);
  }
  const reviewNext = () => (waiting()[0]?.release(), setWaiting((all) => all.slice(1)));

  function startJob(name: string, doing: string, onCancel?: () => void) {
    const [step, setStep] = createSignal<Step>({ doing });
    const stop = new AbortController();
    const forget = () => setJobs((all) => all.filter((it) => it !== job));
    const job: Job = { name, step, cancel: () => (stop.abort(), forget(), onCancel?.()) };
    setJobs((all) => [...all, job]);
    return { setStep, forget, signal: AbortSignal.any([stop.signal, gone.signal]) };
  }

  /** Stores a selection, then reviews or offers it. Returns whether it is stored. */
  async function accept({ name, list }: Selection, { to, needsReview, origin, replaces }: Intent) {
    const { signal, forget } = startJob(name, t("Looking for files"));
    const picked = withDistinctNames((await attempt(list(signal))) ?? []);
    forget();
    if (!picked.length || signal.aborted) return false;
    needsReview ||= !!replaces || cameraFiles(picked).length > 0 || hasCameraPaths(picked);
    const id = attachments.add({ name, to, caption: replaces?.caption ?? "" }, picked, needsReview || !!origin, origin);
    if (replaces) attachments.remove(replaces.id);
    (needsReview ? review : offer)(id, picked);
    return attachments.copied(id);
  }

  function offer(id: string, picked: Picked[]) {
    const stored = attachments.get(id);
    if (!stored) return;
    const [{ name }, { to }, caption, release] = [listed(picked), stored, stored.caption.trim(), busy.hold(id)];
    const { setStep, signal, forget } = startJob(name, t("Waiting for its turn"), () => attachments.remove(id));
    function onEvent(event: Event) {
      if (event.event === "copying") setStep({ doing: t("Copying"), counts: event });
      if (event.event === "hashing") setStep({ doing: t("Preparing"), counts: event });
      if (event.event === "warning") notify(event.text);
    }
    async function run() {
      if (signal.aborted) return;
      setStep({ doing: t("Preparing") });
      await attachments.copied(id);
      const thumbnails = await makeThumbnails(cameraFiles(picked).filter((it) => !playableType(it.name)));
      const preview = caption || thumbnails.length ? { caption, thumbnails } : undefined;
      if (signal.aborted || !(await attachments.claim(id, picked))) return;
      await device.offer(picked, { to, preview, onEvent, signal });
      attachments.remove(id);
      // The conversation shows the card itself.
      if (route() === "talk") return;
      notify(to ? t("Shared with {name}: {name2}.", { name: to, name2: name }) : t("Shared: {name}.", { name }));
    }
    const failed = ({ message }: Error) => signal.aborted || attachments.change(id, { failure: message });
    queue = queue.then(run).catch(failed).then(forget).then(release);
  }

  async function resume(stored: Attachment) {
    const picked = await attachments.files(stored.id);
    if (picked) return review(stored.id, picked);
    notify(t("No copy of these files was kept. Pick them again."));
    pickWith(stored.isFolder ? folder : files, { to: stored.to, replaces: stored });
  }
  const unlessBusy = async (id: string, act: () => unknown) =>
    (await busy.isAnywhere(id)) ? notify(t("Another window is working on this.")) : act();
  const unsent = () => attachments.all().filter((it) => !busy.isHere(it.id));

  const isDragging = watchDrops((data) => {
    const selection = dropped(data);
    if (selection) void accept(selection, { to: aimed() });
  });

  let files!: HTMLInputElement;
  let folder!: HTMLInputElement;
  let intent: Intent | undefined;
  const pickWith = (input: HTMLInputElement, given: Intent) => ((intent = given), input.click());
  const pickPaths = createPathPicker((picked, to) => void accept(listed(picked), { to: to ?? aimed() }));
  const shares: Shares = {
    pick: (to) => (pickPaths ? void pickPaths(false, to) : pickWith(files, { to: to ?? aimed() })),
    pickFolder: (to) => (pickPaths ? void pickPaths(true, to) : pickWith(folder, { to: to ?? aimed() })),
    receive: (files, origin) => accept(listed(chosen(files)), { origin }),
    review: (files, to) => void accept(listed(chosen(files)), { to, needsReview: true }),
    offer,
    aim(to) {
      setAims((all) => [...all, to]);
      onCleanup(() => setAims((all) => all.filter((it) => it !== to)));
    },
  };
  function take(input: HTMLInputElement) {
    void accept(listed(chosen(input.files!)), intent ?? { to: aimed() });
    [input.value, intent] = ["", undefined];
  }

  return (
    <TransfersContext.Provider value={transfers}>
      <PreviewsContext.Provider value={previews}>
        <SharesContext.Provider value={shares}>{props.children}</SharesContext.Provider>
      </PreviewsContext.Provider>
      <input ref={files} hidden type="file" multiple aria-label={t("Share files")} onChange={() => take(files)} />
      <input
        ref={(input) => ((folder = input).webkitdirectory = true)}
        hidden
        type="file"
        aria-label={t("Share a folder")}
        onChange={() => take(folder)}
      />
      <Show when={jobs().length + unsent().length > 0}>
        <section class="files-jobs stack" aria-label={t("Being shared")}>
          <For each={jobs()}>{(job) => <JobCard job={job} />}</For>
          <For each={unsent()}>
            {(it) => (
              <UnsentCard
                of={it}
                onContinue={() => attempt(unlessBusy(it.id, () => resume(it)))}
                onDiscard={() => attempt(unlessBusy(it.id, () => attachments.remove(it.id)))}
              />
            )}
          </For>
        </section>
      </Show>
      <Show when={waiting()[0]} keyed>
        {({ id, picked, to }) => (
          <SendDialog
            picked={picked}
            to={to}
            caption={attachments.get(id)?.caption ?? ""}
            onCaption={(caption) => attachments.change(id, { caption })}
            onRemove={(name) => attachments.change(id, { removed: [...(attachments.get(id)?.removed ?? []), name] })}
            onSend={(reviewed) => (offer(id, reviewed), reviewNext())}
            onPickCopies={() => (reviewNext(), pickWith(files, { to, replaces: attachments.get(id) }))}
            onDiscard={() => (attachments.remove(id), reviewNext())}
            onClose={reviewNext}
          />
        )}
      </Show>
      <Show when={isDragging() || isDraggingPaths()}>
        <div class="files-drop" classList={{ "files-whispered": !!aimed() }} aria-hidden="true">
          <Icon path={ICONS.up} />
          <p>
            {aimed()
              ? tx("Drop to share only with {name}", { name: <bdi>{aimed()}</bdi> })
              : tx("Drop to share with everybody in {pool}", { pool: <bdi>{pool.status().pool}</bdi> })}
          </p>
        </div>
      </Show>
    </TransfersContext.Provider>
  );
}
