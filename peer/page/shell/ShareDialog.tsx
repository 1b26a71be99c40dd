// Asks before it sends what another app has shared, since any website can start a share.

import { For, type JSX, Show, createSignal } from "solid-js";
import { useApp, usePool } from "../context";
import type { Picked } from "../device";
import { Name } from "../files/parts";
import { useSharing } from "../files/Sharing";
import { bytes, t, tn } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { Form } from "../ui/Form";
import { type IncomingShare, incomingShare, setIncomingShare } from "./host";
import { go } from "./route";

const LISTED_FILES_MAX = 8;

/** Numbers repeated names: a gallery may call every photo `image.jpg`. */
function withDistinctNames(files: File[]): Picked[] {
  const taken = new Set<string>();
  return files.map((file) => {
    let name = file.name;
    for (let number = 2; taken.has(name); number++) name = file.name.replace(/(\.[^.]*)?$/, ` (${number})$1`);
    taken.add(name);
    // A thumbnail takes its name from the file.
    return { path: [name], file: new File([file], name, { type: file.type, lastModified: file.lastModified }) };
  });
}

type Props = { onPool(id: string): void };

export const ShareDialog = (props: Props): JSX.Element => (
  <Show when={incomingShare()} keyed>
    {(share) => <Confirmation share={share} onPool={props.onPool} />}
  </Show>
);

function Confirmation({ share, onPool }: Props & { share: IncomingShare }) {
  const [{ device, home, attempt }, pool, sharing] = [useApp(), usePool(), useSharing()];
  const [text, setText] = createSignal(share.text);
  const picked = withDistinctNames(share.files);
  const close = () => (setIncomingShare(), void attempt(share.discard()));
  async function send() {
    if (text().trim()) await device.ask("say", { text: text() });
    sharing.share(picked);
    close();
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
            <textarea rows="3" dir="auto" value={share.text} onInput={(event) => setText(event.target.value)} />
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
      </Show>
    </Dialog>
  );
}
