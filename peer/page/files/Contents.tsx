import { For, Show, createSignal } from "solid-js";
import type { Allowed, ContentsView, ListView } from "../api";
import { useApp } from "../context";
import { bytes, t, tn, tx } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { FileList } from "./FileList";
import { Name, plain } from "./parts";
import { type Selection, useTransfers } from "./transfers";

const Names = (props: { list: ListView }) => (
  <ul class="plain files-names">
    <For each={props.list.first}>
      {(name) => (
        <li>
          <Name of={name} />
        </li>
      )}
    </For>
    <Show when={props.list.count > props.list.first.length}>
      <li class="muted">{t("and {count} more", { count: props.list.count - props.list.first.length })}</li>
    </Show>
  </ul>
);

/** What is in an offer. Hidden names and the right to be run come only where somebody ticks them. */
export function Contents(props: {
  of: ContentsView;
  onGet?: (allow: Allowed, selection?: Selection) => void;
  onClose: () => void;
}) {
  const { home } = useApp();
  const transfers = useTransfers();
  const [isListed, setListed] = createSignal(false);
  const selection: Selection = { only: [], replace: false };
  const allow = { hidden: false, executable: false };
  const Choice = (choice: { what: keyof Allowed; warning: string; label: string }) => (
    <Show when={props.of[choice.what].count > 0}>
      <div class="note warn stack">
        <p>{choice.warning}</p>
        <Names list={props.of[choice.what]} />
        <label>
          <input type="checkbox" onChange={(event) => (allow[choice.what] = event.target.checked)} /> {choice.label}
        </label>
      </div>
    </Show>
  );
  return (
    <Dialog title={plain(props.of.name)} onClose={props.onClose}>
      <p class="muted">
        {tx("{files}, {size}, from {author}. Its id is {id}.", {
          files: tn(props.of.files, "{count} file", "{count} files"),
          size: bytes(props.of.bytes),
          author: <bdi>{props.of.author}</bdi>,
          id: <code>{props.of.id.slice(0, 12)}</code>,
        })}
      </p>
      <Show when={isListed()} fallback={<Names list={props.of.top} />}>
        <FileList offer={props.of.id} onPick={props.onGet ? (only) => (selection.only = only) : undefined} />
      </Show>
      <Show when={!isListed() && props.of.top.first.join() !== props.of.name}>
        <button onClick={() => setListed(true)}>{props.onGet ? t("Pick files") : t("List all files")}</button>
      </Show>
      <Show when={props.onGet}>
        <Choice
          what="hidden"
          warning={t(
            "These names begin with a dot: they are hidden, and programs may act on them without asking. They get %2E in place of the dot.",
          )}
          label={t("Keep the hidden names")}
        />
        <Show when={!home().tab}>
          <Choice
            what="executable"
            warning={t("These are programs. They arrive as plain files.")}
            label={t("Let them be run")}
          />
          <p class="muted small">
            {tx("Into {folder}. Nothing that you wrote or edited is overwritten.", {
              folder: <code>{home().downloads_folder}</code>,
            })}
          </p>
        </Show>
        <Show when={!home().tab && transfers.hasEarlierDownload(props.of)}>
          <label>
            <input type="checkbox" onChange={(event) => (selection.replace = event.target.checked)} />{" "}
            {t("Update my earlier download")}
          </label>
        </Show>
        <button
          class="primary"
          onClick={() => props.onGet!(allow, selection.replace || selection.only.length > 0 ? selection : undefined)}
        >
          {t("Download")}
        </button>
      </Show>
    </Dialog>
  );
}
