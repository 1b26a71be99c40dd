// The pool as a picture: peer/device/src/api/map.rs.

import type { DeviceView, PathView } from "./pool";

export type MappedDevice = DeviceView & { place: { panel: number[]; seat: number } | null };
export type OwnLink = PathView & { sent_bytes: number; received_bytes: number };
export type MapView = { devices: MappedDevice[]; links: [number, number][]; own: OwnLink[] };

export interface MapCalls {
  map: [{}, MapView];
}
