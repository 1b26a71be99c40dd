import { Index, Show, createMemo } from "solid-js";
import type { MapView } from "../api";
import { bytes, t, tn } from "../i18n";
import { layout } from "./layout";
import type { Traffic } from "./traffic";

/** With more devices, only this one and the chosen one are named. */
const NAMED_MAX = 8;
const NAME_CHARS_MAX = 11;
/** The smallest dot that holds a letter. */
const LETTERED_RADIUS_MIN = 9;
/** Bytes a second from which a link is drawn as busy. */
const BUSY_RATE = 1024;

const short = ([...chars]: string) =>
  chars.slice(0, NAME_CHARS_MAX).join("") + (chars.length > NAME_CHARS_MAX ? "…" : "");

/** It says nothing that the table beside it does not. */
export function Picture(props: {
  map: MapView;
  traffic: Map<string, Traffic>;
  chosen?: string;
  onChoose: (device: string) => void;
}) {
  const drawn = createMemo(() => layout(props.map.devices));
  const point = (index: number) => drawn().points[index] ?? { x: 0, y: 0 };
  const indexOf = (id?: string) => props.map.devices.findIndex((it) => it.device_id === id);
  const chosen = createMemo(() => indexOf(props.chosen));
  const isSmall = () => props.map.devices.length <= NAMED_MAX;
  const lines = (links: number[][]) =>
    links.map((ends) => `M${ends.map((end) => `${point(end).x} ${point(end).y}`).join("L")}`).join("");
  // This device is the first.
  const own = createMemo(() =>
    [...props.traffic]
      .map(([id, it]) => ({ to: indexOf(id), way: it.way, rate: it.up + it.down }))
      .filter(({ to }) => to > 0),
  );
  const named = () =>
    [...props.map.devices.entries()].filter(([index]) => isSmall() || index === 0 || index === chosen());

  return (
    <svg
      class="map-picture"
      viewBox={props.map.devices.length > 2 ? "-270 -255 540 535" : "-270 -70 540 160"}
      role="img"
      aria-label={t("{devices} and {links}, as the table lists them", {
        devices: tn(props.map.devices.length, "{count} device", "{count} devices"),
        links: tn(props.map.links.length, "{count} link", "{count} links"),
      })}
    >
      <path class="map-planned" d={lines(props.map.links)} />
      <path class="map-chosen" d={lines(props.map.links.filter((ends) => ends.includes(chosen())))} />
      <Index each={own()}>
        {(link) => (
          <path
            class={`map-own map-${link().way}`}
            d={lines([[0, link().to]])}
            stroke-width={2.5 + Math.log10(1 + link().rate / BUSY_RATE)}
          />
        )}
      </Index>
      <Index each={props.map.devices}>
        {(device, index) => (
          <g
            class="map-device"
            classList={{ "map-me": device().this_device, "map-marked": index === chosen() }}
            transform={`translate(${point(index).x} ${point(index).y})`}
            onClick={() => props.onChoose(device().device_id)}
          >
            <title>{t("{author} on {device}", { author: device().author, device: device().device })}</title>
            <circle r={drawn().dot} />
            <Show when={drawn().dot >= LETTERED_RADIUS_MIN}>
              <text font-size={`${drawn().dot}`}>{[...device().author][0]}</text>
            </Show>
          </g>
        )}
      </Index>
      <g class="map-labels">
        <Index each={named()}>
          {(it) => (
            <text x={point(it()[0]).x} y={point(it()[0]).y + drawn().dot + 15}>
              {it()[1].this_device ? t("You") : short(it()[1].author)}
            </text>
          )}
        </Index>
        <Index each={own().filter(({ rate }) => isSmall() && rate >= BUSY_RATE)}>
          {(link) => (
            <text x={(point(0).x + point(link().to).x) / 2} y={(point(0).y + point(link().to).y) / 2 - 14}>
              {t("{size}/s", { size: bytes(link().rate) })}
            </text>
          )}
        </Index>
      </g>
    </svg>
  );
}
