// What recording a release's tab and checking it have in common (docs/internals/releases.md).

/** A message as `rockpool history --json` prints it. */
export interface Message {
  device_id: string;
  text: string;
  retracted: boolean;
}

/** The content of a release's `tab.json`. */
export interface TabAnswers {
  deviceId: string;
  /** The texts that the tab showed, in order. */
  texts: string[];
  download: { name: string; sha256: string };
  /** Whether the tab also has what `releases.files.ts` stores. */
  hasFiles?: boolean;
}
