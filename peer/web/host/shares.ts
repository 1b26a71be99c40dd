// Shows the waiting shares, one at a time.

import { incomingShare, setIncomingShare } from "../../page/shell/host";
import { ifAllowed } from "../../page/ui/remembered";
import { JOURNAL, sortableId } from "../../page/unsent/store";
import { discardShare, readShare, shareKeys } from "./share-inbox";

const postponed = new Set<string>();

export async function showNextShare(): Promise<void> {
  const key = (await shareKeys()).find((it) => !postponed.has(it));
  const content = key && (await readShare(key));
  if (!key || incomingShare()) return;
  if (!content) return discardShare(key).then(showNextShare);
  const editKey = JOURNAL + key;
  const next = () => (setIncomingShare(), showNextShare());
  const share = {
    ...content,
    // An earlier release's key has no id.
    id: new URL(key).search.slice(1) || sortableId(),
    text: ifAllowed(() => localStorage.getItem(editKey)) ?? content.text,
    edit(text: string) {
      share.text = text;
      ifAllowed(() => localStorage.setItem(editKey, text));
    },
    postpone: () => (postponed.add(key), next()),
    async discard() {
      await discardShare(key);
      ifAllowed(() => localStorage.removeItem(editKey));
      await next();
    },
  };
  setIncomingShare(share);
}
