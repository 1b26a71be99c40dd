// Broadcasts. The meanings stand at the Rust types of the same names: peer/device/src/api/live.rs.

import type { DeviceView } from "./pool";

export type FrameView = { picture: boolean; at_us: number; data: string };
export type LiveView = {
  speaker: DeviceView;
  title: string;
  sound: boolean;
  pictures: boolean;
  since_ms: number;
  frames: number;
  lost_frames: number;
  stream_bytes: number;
  sent_bytes: number;
};

export interface LiveCalls {
  live: [
    (
      | { what: "start"; title: string; sound: boolean; pictures: boolean; upload_bits_per_second: number }
      | ({ what: "frame" } & FrameView)
      | { what: "stop" | "listen" }
    ),
    void,
  ];
}

export interface LiveEvents {
  live_started: LiveView;
  on_air: LiveView;
  live_frame: FrameView & { source: string; sequence: number };
  live_ended: LiveView & { trouble: string | null };
}
