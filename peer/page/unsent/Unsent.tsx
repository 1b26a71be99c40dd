// Gives the parts of an open pool its unsent input.

import { type JSX, type ParentProps, createContext, useContext } from "solid-js";
import { type Attachments, createAttachments } from "./attachments";
import { type Busy, createBusy } from "./busy";
import { type Outbox, createOutbox } from "./outbox";
import { type Store, createStore } from "./store";

type Input = { store: Store; outbox: Outbox; attachments: Attachments; busy: Busy };

const UnsentContext = createContext<Input>();
export const useUnsent = (): Input => useContext(UnsentContext)!;

export function Unsent(props: ParentProps): JSX.Element {
  const store = createStore();
  const input = { store, outbox: createOutbox(store), attachments: createAttachments(store), busy: createBusy() };
  return <UnsentContext.Provider value={input}>{props.children}</UnsentContext.Provider>;
}
