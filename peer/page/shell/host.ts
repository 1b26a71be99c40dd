// State that only a tab has. peer/web/host sets it, and the shell shows it.

import { createSignal } from "solid-js";

/** Text and files that another app has shared with this one. */
export type IncomingShare = {
  id: string;
  text: string;
  files: File[];
  failure?: string;
  /** Stores the text as the user has changed it. */
  edit(text: string): void;
  /** Leaves it for the next start. */
  postpone(): Promise<void>;
  discard(): Promise<void>;
};

export type OtherTab = {
  /** The other tab has received this tab's invite. */
  isInviteTaken: boolean;
  /** The other tab was asked to let go, and has not. */
  isUnanswered: boolean;
  useHere(): void;
};

/** The fraction of the device's program that has arrived, until the device runs. */
export const [loadProgress, setLoadProgress] = createSignal<number>();
/** Set while another tab of this browser runs the device. */
export const [otherTab, setOtherTab] = createSignal<OtherTab>();
/** Set once a newer build is cached. */
export const [update, setUpdate] = createSignal<{ apply(): void }>();
export const [incomingShare, setIncomingShare] = createSignal<IncomingShare>();
