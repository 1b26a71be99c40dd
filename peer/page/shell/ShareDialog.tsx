// Asks before it sends what another app has shared, since any website can start a share.

import { For, type JSX, Show, createSignal } from "solid-js";
import { useApp, usePool } from "../context";
import { Name } from "../files/parts";
import { chosen, withDistinctNames } from "../files/picking";
import { useSharing } from "../files/Sharing";
import { bytes, t, tn } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Form } from "../ui/Form";
import { useUnsent } from "../unsent/Unsent";
import { type IncomingShare, incomingShare } from "./host";
import { go } from "./route";

const LISTED_FILES_MAX = 8;

type Props = { onPool(id: string): void };

export const ShareDialog = (props: Props): JSX.Element => (
  <Show when={incomingShare()} keyed>
    {(share) => <Confirmation share={share} onPool={props.onPool} />}
  </Show>
);

function Confirmation({ share, onPool }: Props & { share: IncomingShare }) {
  const [{ home, attempt, notify }, pool, sharing] = [useApp(), usePool(), useSharing()];
  const [text, setText] = createSignal(share.text);
  const picked = withDistinctNames(chosen(share.files));
  const { store, outbox } = useUnsent();
  const discard = () => void attempt(share.discard());
  function close() {
    if (share.failure) return discard();
    notify(t("It is kept, and shown again at the next start."));
    void attempt(share.postpone());
  }
  async function send() {
    await store.loaded;
    if (text().trim()) outbox.post({ mode: { kind: "say" }, text: text() }, share.id);
    const isStored = picked.length ? await sharing.receive(share.files, share.id) : await store.sync();
    await (isStored ? share.discard() : share.postpone());
    go("talk");
  }
  return (
    <Dialog title={t("Share with a pool")} onClose={close}>
      <Show
        when={!share.failure}
        fallback={
          <p class="note bad" role="alert">
            {t("Nothing was shared: {reason}.", { reason: t(share.failure!) })}
          </p>
        }
      >
        <Form deed={t("Send to everybody")} onSubmit={send}>
          <label class="field">
            {t("Pool")}
            <select onChange={(event) => onPool(event.target.value)}>
              <For each={home().pools}>
                {({ pool_id, name }) => (
                  <option value={pool_id} selected={pool_id === pool.id}>
                    {name}
                  </option>
                )}
              </For>
            </select>
          </label>
          <label class="field">
            {t("Text")}
            <textarea
              rows="3"
              dir="auto"
              value={share.text}
              onInput={(event) => share.edit(setText(event.target.value))}
            />
          </label>
          <For each={picked.slice(0, LISTED_FILES_MAX)}>
            {({ path, file }) => (
              <p>
                <Name of={path[0]} /> <span class="muted small">{bytes(file!.size)}</span>
              </p>
            )}
          </For>
          <Show when={picked.length > LISTED_FILES_MAX}>
            <p class="muted">
              {tn(picked.length - LISTED_FILES_MAX, "and {count} more file", "and {count} more files")}
            </p>
          </Show>
        </Form>
        <button onClick={discard}>{t("Discard")}</button>
      </Show>
    </Dialog>
  );
}
