import { For, Index, Show, createMemo, createSignal, onCleanup } from "solid-js";
import type { MapView } from "../api";
import { useApp } from "../context";
import { bytes, t, tn } from "../i18n";
import { sentence } from "../ui/sentence";
import { Picture } from "./Picture";
import { type Traffic, traffic } from "./traffic";
import "./map.css";

const LOOK_EVERY_MS = 1000;
const WAYS = { direct: t("Direct"), reflexive: t("Through routers"), relayed: t("By a relay") };

type Sample = { map: MapView; traffic: Map<string, Traffic>; at_ms: number };

/** The section: who links to whom, which way this device's links go, and how much they carry. */
export function PoolMap() {
  const { device } = useApp();
  const [sample, setSample] = createSignal<Sample>();
  const [failure, setFailure] = createSignal<string>();
  let shown = true;
  onCleanup(() => (shown = false));

  async function look() {
    if (!shown) return;
    try {
      const [map, at_ms, last] = [await device.ask("map", {}), performance.now(), sample()];
      setSample({ map, at_ms, traffic: traffic(map.own, last?.map.own ?? [], (at_ms - (last?.at_ms ?? 0)) / 1000) });
      setFailure();
    } catch (error) {
      setFailure((error as Error).message);
    }
    // A page that nobody sees gets no frames.
    setTimeout(() => requestAnimationFrame(look), LOOK_EVERY_MS);
  }
  look();

  return (
    <div class="map stack">
      <Show when={failure()}>
        <p class="note bad" role="alert">
          {t("The map is not being updated. {reason}", { reason: sentence(failure()) })}
        </p>
      </Show>
      <Show when={sample()} fallback={<p class="empty">{t("Drawing the pool…")}</p>}>
        {(sample) => <Drawn map={sample().map} traffic={sample().traffic} />}
      </Show>
    </div>
  );
}

function shape({ devices }: MapView) {
  if (devices.length === 1) return t("Nobody else is here. Devices show as they open the pool.");
  return devices.some(({ place }) => place)
    ? t("Devices are arranged in a tree, in groups of three, and pass messages on. Choose one to see its links.")
    : t("In a small pool every device links to every other.");
}

function Drawn(props: Omit<Sample, "at_ms">) {
  const [chosen, setChosen] = createSignal<string>();
  const choose = (id: string) => setChosen(chosen() === id ? undefined : id);
  const rows = createMemo(() => {
    const rows = props.map.devices.map((it) => ({
      ...it,
      link: props.traffic.get(it.device_id),
      beside: [] as number[],
    }));
    for (const [one, other] of props.map.links) {
      rows[one].beside.push(other);
      rows[other].beside.push(one);
    }
    return rows;
  });

  return (
    <>
      <h2>{tn(props.map.devices.length, "{count} device here", "{count} devices here")}</h2>
      <p class="muted">{shape(props.map)}</p>
      <figure class="card">
        <Picture map={props.map} traffic={props.traffic} chosen={chosen()} onChoose={choose} />
        <figcaption class="map-legend row small muted">
          <For each={Object.entries(WAYS)}>{([way, words]) => <span class={`map-${way}`}>{words}</span>}</For>
          <span class="map-planned">{t("Planned")}</span>
        </figcaption>
      </figure>
      <div class="card map-table small">
        <table aria-label={t("Devices and their links")}>
          <thead>
            <tr>
              <th scope="col">{t("Device")}</th>
              <th scope="col">{t("Links to")}</th>
              <th scope="col">{t("From here")}</th>
              <th scope="col">{t("Rates")}</th>
            </tr>
          </thead>
          <tbody>
            <Index each={rows()}>
              {(row) => (
                <tr>
                  <th scope="row">
                    <button
                      class="quiet"
                      aria-pressed={chosen() === row().device_id}
                      onClick={() => choose(row().device_id)}
                    >
                      <bdi>{row().author}</bdi>
                    </button>
                    <p>
                      <bdi>{row().device}</bdi>
                      <Show when={row().place}>
                        {(it) => (
                          <> · {t("group {path}, position {seat}", { path: it().panel.join("."), seat: it().seat })}</>
                        )}
                      </Show>
                    </p>
                  </th>
                  <td>
                    <Index each={row().beside}>
                      {(other, index) => (
                        <>
                          {index > 0 && ", "}
                          <bdi>{rows()[other()]?.author}</bdi>
                        </>
                      )}
                    </Index>
                  </td>
                  <td>
                    <Show
                      when={row().link}
                      fallback={
                        row().this_device
                          ? t("This device")
                          : row().beside.includes(0)
                            ? t("Connecting…")
                            : t("By way of others")
                      }
                    >
                      {(link) => (
                        <>
                          {WAYS[link().way]}, {link().over}
                          <p class="muted">
                            <bdi dir="ltr">{link().address}</bdi> <bdi>{link().why}</bdi>
                          </p>
                        </>
                      )}
                    </Show>
                  </td>
                  <td>
                    <Show when={row().link}>
                      {(link) => (
                        <>
                          <p>{t("{size}/s in", { size: bytes(link().down) })}</p>
                          <p>{t("{size}/s out", { size: bytes(link().up) })}</p>
                        </>
                      )}
                    </Show>
                  </td>
                </tr>
              )}
            </Index>
          </tbody>
        </table>
      </div>
    </>
  );
}
