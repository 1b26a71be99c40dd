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
import { Icon } from "../ui/Icon";
import { lazyDialog } from "../ui/lazyDialog";
import { cameraFiles, hasCameraPaths, playableType } from "./media";
import { ICONS, Name } from "./parts";
import { type Selection, chosen, dropped, listed } from "./picking";
import { PreviewsContext, createPreviews } from "./previews";
import { makeThumbnails } from "./thumbnails";
import { TransfersContext, createTransfers } from "./transfers";
import "./files.css";
import "./media.css";

const SendDialog = lazyDialog(async () => (await import("./SendDialog")).SendDialog);

/** `to` is a login name or `name/device`, for a whisper. */
export interface Shares {
  pick(to?: string): void;
  pickFolder(to?: string): void;
  /** Asks for a caption first if there are photos or videos. */
  share(picked: Picked[], to?: string): void;
  /** Asks for a caption first, whatever the files are. */
  review(files: File[], to?: string): void;
  /** Says whom dropped files are for, until the calling component goes. The last to call has the word. */
  aim(to: Accessor<string | undefined>): void;
}

const SharesContext = createContext<Shares>();
export const useSharing = () => useContext(SharesContext)!;

type Step = { doing: string; counts?: Events["hashing"] };
type Job = { name: string; step: Accessor<Step>; cancel(): void };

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
  onCleanup(() => jobs().forEach((job) => job.cancel()));

  /** Selections that wait for the dialog, which shows the first. */
  const [waiting, setWaiting] = createSignal<{ picked: Picked[]; to?: string }[]>([]);
  const review = (picked: Picked[], to?: string) => setWaiting((all) => [...all, { picked, to }]);
  const reviewNext = () => setWaiting((all) => all.slice(1));

  /** `caption` is given once the dialog has shown the files. */
  function offer({ name, list }: Selection, to?: string, caption?: string) {
    const [step, setStep] = createSignal<Step>({ doing: t("Waiting for its turn") });
    const stop = new AbortController();
    const forget = () => setJobs((all) => all.filter((it) => it !== job));
    const job: Job = { name, step, cancel: () => (stop.abort(), forget()) };
    function onEvent(event: Event) {
      if (event.event === "copying") setStep({ doing: t("Copying"), counts: event });
      if (event.event === "hashing") setStep({ doing: t("Preparing"), counts: event });
      if (event.event === "warning") notify(event.text);
    }
    async function run() {
      if (stop.signal.aborted) return;
      setStep({ doing: t("Looking for files") });
      const picked = await list(stop.signal);
      const photos = cameraFiles(picked);
      if (photos.length && caption === undefined) return void review(picked, to);
      const thumbnails = await makeThumbnails(photos.filter((it) => !playableType(it.name)));
      const preview = caption || thumbnails.length ? { caption: caption ?? "", thumbnails } : undefined;
      await device.offer(picked, { to, preview, onEvent, signal: stop.signal });
      notify(to ? t("Shared with {name}: {name2}.", { name: to, name2: name }) : t("Shared: {name}.", { name }));
    }
    setJobs((all) => [...all, job]);
    queue = queue.then(() => attempt(run())).then(forget);
  }

  const isDragging = watchDrops((data) => {
    const selection = dropped(data);
    if (selection) offer(selection, aimed());
  });

  let files!: HTMLInputElement;
  let folder!: HTMLInputElement;
  let pickedFor: string | undefined;
  const pickPaths = createPathPicker((picked, to) => shares.share(picked, to ?? aimed()));
  const shares: Shares = {
    pick: (to) => (pickPaths ? void pickPaths(false, to) : ((pickedFor = to), files.click())),
    pickFolder: (to) => (pickPaths ? void pickPaths(true, to) : ((pickedFor = to), folder.click())),
    share: (picked, to) =>
      picked.length > 0 &&
      (cameraFiles(picked).length || hasCameraPaths(picked) ? review(picked, to) : offer(listed(picked), to)),
    review: (files, to) => review(chosen(files), to),
    aim(to) {
      setAims((all) => [...all, to]);
      onCleanup(() => setAims((all) => all.filter((it) => it !== to)));
    },
  };
  function take(input: HTMLInputElement) {
    shares.share(chosen(input.files!), pickedFor ?? aimed());
    [input.value, pickedFor] = ["", undefined];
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
      <Show when={jobs().length > 0}>
        <section class="files-jobs stack" aria-label={t("Being shared")}>
          <For each={jobs()}>{(job) => <JobCard job={job} />}</For>
        </section>
      </Show>
      <Show when={waiting()[0]} keyed>
        {({ picked, to }) => (
          <SendDialog
            picked={picked}
            to={to}
            onSend={(it) => (reviewNext(), offer(listed(it.picked), to, it.caption))}
            onPickCopies={() => (reviewNext(), (pickedFor = to), files.click())}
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
