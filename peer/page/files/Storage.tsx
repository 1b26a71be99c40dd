// How much fetched media this device keeps in the pool, and its limit.

import type { JSX } from "solid-js";
import { useApp } from "../context";
import { bytes, t } from "../i18n";
import { Field, Form } from "../ui/Form";
import { usePreviews } from "./previews";
import { useTransfers } from "./transfers";

export function Storage(): JSX.Element {
  const [{ attempt, confirm }, previews, transfers] = [useApp(), usePreviews(), useTransfers()];

  /** Deletes the oldest media, by this share of its number. */
  async function clear(share: number): Promise<void> {
    await transfers.refresh();
    const sentMs = ({ offer }: { offer: string }): number => transfers.offer(offer)?.at_ms ?? 0;
    const oldestFirst = transfers.previews().sort((one, other) => sentMs(one) - sentMs(other));
    const all = oldestFirst.slice(0, Math.ceil(oldestFirst.length * share));
    const last = all.filter((it) => it.seeders < 2).length;
    const question = t("Delete fetched pictures and sound? Last known copies among them: {part} of {total}.", {
      part: last,
      total: all.length,
    });
    if (await confirm(question, t("Delete"))) await attempt(previews.clear(all.map((it) => it.offer)));
  }

  return (
    <details>
      <summary>
        {t("Pictures and sound: {part} of {total}", {
          part: bytes(previews.used()),
          total: bytes(previews.budget()),
        })}
      </summary>
      <div class="stack">
        <Form deed={t("Set the storage")} onSubmit={({ size }) => previews.limit(Number(size) * 2 ** 20)}>
          <Field
            label={t("Storage for each pool, MiB")}
            name="size"
            type="number"
            min="0"
            value={previews.budget() / 2 ** 20}
          />
        </Form>
        <div class="row">
          <button disabled={!previews.used()} onClick={() => void clear(0.5)}>
            {t("Free the older half")}
          </button>
          <button class="danger" disabled={!previews.used()} onClick={() => void clear(1)}>
            {t("Free all of it")}
          </button>
        </div>
      </div>
    </details>
  );
}
