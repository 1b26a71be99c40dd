// Offers and downloads: peer/device/src/api/{files,downloads}.rs.

import type { DeviceView } from "./pool";

export type Allowed = { hidden: boolean; executable: boolean };
export type OfferView = DeviceView & {
  id: string;
  name: string;
  files: number;
  bytes: number;
  whispered_to: string | null;
  seeders: number;
  at_ms: number;
};
export type ListView = { count: number; first: string[] };
export type ContentsView = OfferView & {
  top: ListView;
  hidden: ListView;
  executable: ListView;
  begun: { to: string; allow: Allowed } | null;
};
export type Counts = { done_bytes: number; total_bytes: number; done_files: number; total_files: number };
export type ProgressView = Counts & {
  offer: string;
  bytes_per_second: number;
  seeders: number;
  waiting: string | null;
};
export type DownloadView = {
  offer: string;
  paths: string[];
  files: number;
  bytes: number;
  received_bytes: number;
  elapsed_ms: number;
};
export type ListedDownload = {
  offer: string;
  name: string;
  state: "running" | "waiting" | "stopped" | "failed" | "finished";
  failure: string | null;
  to: string;
  allow: Allowed;
  done_bytes: number;
  total_bytes: number;
  began_ms: number;
  bytes_per_second: number | null;
  seeders: number;
};

export interface FileCalls {
  offers: [{}, OfferView[]];
  contents: [{ offer: string }, ContentsView];
  withdraw: [{ offer: string }, void];
  get: [{ offer: string; to: string; allow?: Allowed }, DownloadView];
  downloads: [{ after?: string }, ListedDownload[]];
  cancel: [{ offer: string; discard?: boolean }, void];
  prefer: [{ offer: string; first: boolean }, void];
  preferred: [{}, string[]];
  delete_download: [{ offer: string }, { removed: number; spared: number }];
}

export interface FileEvents {
  offer: OfferView;
  withdrawn: { offer: string; reason: string };
  /** On their way from the browser to the program, before `hashing`. */
  copying: Counts;
  hashing: Counts;
  progress: ProgressView;
}
