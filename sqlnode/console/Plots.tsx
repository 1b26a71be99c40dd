// The last hours, as the node has kept them.

import { For, Show, createEffect, createSignal, onCleanup, onMount } from "solid-js";
import uPlot from "uplot";
import { bytes } from "../../proto/pages/format";
import { poll } from "./api";
import { type Format, short, shown } from "./figures";
import { Choice, Loaded, Panel } from "./parts";

/**
 * `lines` gives names to those of sqlnode/server/admin/src/console/history.rs. Without a `format` they count things.
 * `idle` replaces a plot in which every value is zero or unknown.
 */
export type Chart = { title: string; lines: Record<string, string>; format?: Format; idle: string };
type History = { times: number[]; lines: Record<string, (number | null)[]> };

const REACHES = { "15 min": 900, "1 h": 3600, "6 h": 21_600, "24 h": 86_400 };
const EVERY_MS = 5000;
const HEIGHT = 140;
/** Lines differ by more than their colour. */
const PENS = [
  { colour: "accent" },
  { colour: "bad", dash: [6, 3] },
  { colour: "warn", dash: [2, 3] },
  { colour: "ink", dash: [10, 2, 2, 2] },
];
const WHOLE_STEPS = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const clock = (seconds: number, timeStyle: "short" | "medium") =>
  new Date(seconds * 1000).toLocaleTimeString(undefined, { timeStyle, hourCycle: "h23" });

const [reach, setReach] = createSignal<keyof typeof REACHES>("15 min");

export function Plots(props: { charts: Chart[] }) {
  const history = poll<History>(() => `history?seconds=${REACHES[reach()]}`, EVERY_MS);
  const hasData = (chart: Chart) => Object.keys(chart.lines).some((line) => history.answer?.lines[line].some(Boolean));
  return (
    <Panel
      title="History"
      hint="As this node saw it, every ten seconds"
      tools={<Choice name="Time shown" among={REACHES} chosen={reach()} choose={setReach} />}
    >
      <Loaded from={history}>
        {(history) => (
          <Show
            when={history().lines.statements.some((value) => value !== null)}
            fallback={<p class="empty">The node has just started. Its first samples come within 20 seconds.</p>}
          >
            <div class="plots">
              <For each={props.charts.filter(hasData)}>{(chart) => <Plot chart={chart} history={history()} />}</For>
            </div>
            <ul class="plain muted small" aria-label="Nothing to plot">
              <For each={props.charts.filter((chart) => !hasData(chart))}>
                {(chart) => (
                  <li>
                    <b>{chart.title}:</b> {chart.idle} in this period.
                  </li>
                )}
              </For>
            </ul>
          </Show>
        )}
      </Loaded>
    </Panel>
  );
}

function Plot(props: { chart: Chart; history: History }) {
  const { title, format } = props.chart;
  const lines = Object.entries(props.chart.lines);
  const [pointed, setPointed] = createSignal<number | null>();
  // The newest point may not be sampled yet.
  const value = (values: (number | null)[], at = pointed()) =>
    at == null ? (values.at(-1) ?? values.at(-2)) : values[at];
  const inWords = ([line, name]: [string, string]) => {
    const known = props.history.lines[line].filter((value) => value !== null);
    return known.length
      ? `${name} from ${shown(Math.min(...known), format)} to ${shown(Math.max(...known), format)}`
      : `${name} not known`;
  };
  let box!: HTMLDivElement;

  onMount(() => {
    // A canvas knows no variables of CSS.
    const ink = (name: string) => () => {
      box.style.color = `var(--${name})`;
      return getComputedStyle(box).color;
    };
    const axis = {
      stroke: ink("muted"),
      font: "11px system-ui",
      ticks: { show: false },
      grid: { stroke: ink("line"), width: 1 },
    };
    const incrs = format === bytes ? BYTE_STEPS : format ? undefined : WHOLE_STEPS;
    const plot = new uPlot(
      {
        width: box.clientWidth,
        height: HEIGHT,
        padding: [8, 14, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false }, sync: { key: "history" } },
        hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx)] },
        scales: { y: { range: (_, __, max) => [0, max * 1.1 || 1] } },
        axes: [
          { ...axis, size: 22, values: (_, times) => times.map((time) => clock(time, "short")) },
          { ...axis, size: 58, incrs, values: (_, values) => values.map(format ?? short) },
        ],
        series: [
          {},
          ...lines.map((_, at) => ({
            stroke: ink(PENS[at].colour),
            dash: PENS[at].dash,
            width: 1.75,
            points: { show: false, size: 4, filter: lonely },
          })),
        ],
      },
      [[], ...lines.map(() => [])],
      box,
    );
    createEffect(() =>
      plot.setData([[...props.history.times], ...lines.map(([line]) => [...props.history.lines[line]])]),
    );
    const fit = () => plot.setSize({ width: box.clientWidth, height: HEIGHT });
    const [sizes, dark] = [new ResizeObserver(fit), matchMedia("(prefers-color-scheme: dark)")];
    sizes.observe(box);
    const redraw = () => plot.redraw(false);
    const themes = new MutationObserver(redraw);
    themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    dark.onchange = redraw;
    onCleanup(() => {
      dark.onchange = null;
      sizes.disconnect();
      themes.disconnect();
      plot.destroy();
    });
  });

  return (
    <figure>
      <figcaption class="row small">
        <b class="grow">{title}</b>
        <span class="muted">{pointed() != null && clock(props.history.times[pointed()!], "medium")}</span>
      </figcaption>
      <div ref={box} class="plot" role="img" aria-label={`${title}: ${lines.map(inWords).join(", ")}`} />
      <ul class="legend plain row">
        <For each={lines}>
          {([line, name]) => (
            <li>
              <span class="muted">{name}</span> {shown(value(props.history.lines[line]), format)}
            </li>
          )}
        </For>
      </ul>
    </figure>
  );
}

/** The values between two gaps, which no line would show. */
function lonely(plot: uPlot, series: number): number[] {
  const values = plot.data[series];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}
