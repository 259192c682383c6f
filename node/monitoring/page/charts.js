// The charts of /overview/history. They share one cursor, which the pointer or the arrow keys move; the legends show
// the values at the cursor. For a screen reader each chart is a slider over time.

import { byId, copyOf, html, setAttribute, setText, svg } from "./dom.js";
import { brief, bytes, clock, count, isKnown, micros } from "./units.js";

// The first line is solid over an area, the second dashed. least is the minimum top of the y axis.
const CHARTS = [
  { title: "Throughput", format: count, axis: (value) => `${brief(value)}/s`, least: 2,
    lines: [["commands_s", "commands/s"], ["errors_s", "errors/s"]] },
  { title: "Latency", format: micros, least: 100, lines: [["p99_us", "p99"], ["p50_us", "p50"]] },
  { title: "Disk", format: bytes, least: 1024, isBinary: true, lines: [["disk_bytes", "highest member"]] },
  { title: "Memory", format: bytes, least: 1024, isBinary: true, lines: [["memory_bytes", "highest member"]] },
];
const MARGIN = { left: 58, right: 6, top: 8, bottom: 22 };

let history = null;
let spanMs = 0;
let marks = []; // times of leader changes
let cursorMs = null; // a time, so that the cursor stays on its point while the chart moves on

// Points are counted in steps back from the newest, which is 0. A point's time is the start of its step.
const stepsMax = () => Math.round(spanMs / history.step_ms) - 1;
const timeAt = (back) => history.end_ms - (back + 1) * history.step_ms;
const valueAt = (field, back) => history[field]?.[history[field].length - 1 - back] ?? null;
const within = (back) => Math.max(0, Math.min(stepsMax(), Math.round(back)));
const cursor = () => (cursorMs === null ? null : within((timeAt(0) - cursorMs) / history.step_ms));
const valuesOf = (field) => Array.from({ length: stepsMax() + 1 }, (_, back) => valueAt(field, back));

// The newest step may have only just begun.
const newest = ({ lines }) => (isKnown(valueAt(lines[0][0], 0)) ? 0 : 1);

// Returns round axis values from 0 to at least peak.
function ticksUpTo(peak, isBinary, countMax) {
  const rough = peak / countMax;
  const power = isBinary ? 2 ** Math.floor(Math.log2(rough)) : 10 ** Math.floor(Math.log10(rough));
  const step = power * [1, 2, 5, 10].find((factor) => factor * power >= rough);
  return Array.from({ length: Math.ceil(peak / step) + 1 }, (_, at) => at * step);
}

// Splits the values into runs of points between gaps.
function runsOf(values, { x, y }) {
  const runs = [[]];
  values.forEach((value, back) => {
    if (isKnown(value)) runs.at(-1).push([x(timeAt(back)).toFixed(1), y(value).toFixed(1)]);
    else runs.push([]);
  });
  return runs.filter((run) => run.length > 0);
}

function timeAxis({ x, left, right, bottom }) {
  const labelMs = (spanMs * 52) / (right - left); // time span that one label covers
  const every = 60000 * ([1, 2, 5, 10, 15, 30].find((minutes) => minutes * 60000 >= labelMs) ?? 60);
  const parts = [];
  for (let time = Math.ceil(timeAt(stepsMax()) / every) * every; time <= timeAt(0); time += every) {
    parts.push(svg("path", { class: "axis", d: `M${Math.round(x(time)) + 0.5} ${bottom}v4` }));
    if (x(time) < right - 10) parts.push(svg("text", { x: x(time), y: bottom + 17, class: "time" }, clock(time).slice(0, 5)));
  }
  return parts;
}

function draw(chart) {
  const [left, top] = [MARGIN.left, MARGIN.top];
  const [right, bottom] = [chart.plot.clientWidth - MARGIN.right, chart.plot.clientHeight - MARGIN.bottom];
  if (right <= left) return;
  const series = chart.lines.map(([field]) => valuesOf(field));
  const peak = Math.max(chart.least, 1.05 * Math.max(...series.flat().filter(isKnown)));
  const ticks = ticksUpTo(peak, chart.isBinary, bottom > 100 ? 4 : 3);
  const first = timeAt(stepsMax());
  const x = (time) => left + ((right - left) * (time - first)) / (timeAt(0) - first);
  const y = (value) => bottom - ((bottom - top) * value) / ticks.at(-1);
  chart.scale = { x, y, left, right, top, bottom };
  const parts = timeAxis(chart.scale);
  for (const tick of ticks) {
    parts.push(svg("path", { class: tick === 0 ? "axis" : "grid", d: `M${left} ${Math.round(y(tick)) + 0.5}H${right}` }));
    parts.push(svg("text", { x: left - 8, y: y(tick) + 4 }, tick === 0 ? "0" : (chart.axis ?? chart.format)(tick)));
  }
  for (const time of marks.filter((mark) => mark >= first)) {
    parts.push(svg("path", { class: "mark", d: `M${Math.round(Math.min(right, x(time))) + 0.5} ${top}V${bottom}` }));
  }
  series.forEach((values, at) => {
    const runs = runsOf(values, chart.scale);
    const area = runs.map((run) => `M${run[0][0]} ${bottom}L${run.join("L")}V${bottom}z`).join("");
    // "h0" gives a point between two gaps a dot.
    const line = runs.map((run) => `M${run.join("L")}h0`).join("");
    if (at === 0) parts.push(svg("path", { class: "area", d: area }));
    parts.push(svg("path", { class: `line ${chart.lines[at][0]}`, d: line }));
  });
  chart.plot.classList.toggle("dense", stepsMax() > (right - left) / 2);
  chart.layers[0].replaceChildren(...parts);
  drawCursor(chart);
}

function drawCursor(chart) {
  if (!chart.scale) return;
  const { x, y, top, bottom } = chart.scale;
  const back = cursor();
  const parts = back === null ? [] : [svg("path", { class: "cursor", d: `M${x(timeAt(back))} ${top}V${bottom}` })];
  chart.lines.forEach(([field], at) => {
    const value = valueAt(field, back ?? newest(chart));
    setText(chart.values[at], chart.format(value));
    if (back !== null && isKnown(value)) parts.push(svg("circle", { class: field, cx: x(timeAt(back)), cy: y(value), r: 3.5 }));
  });
  setText(chart.when, back === null ? "" : `at ${clock(timeAt(back))}`);
  chart.layers[1].replaceChildren(...parts);
  // A screen reader announces every change of a focused slider, so only key presses update it.
  if (document.activeElement !== chart.plot) describe(chart, newest(chart), true);
}

function describe(chart, back, withPeak) {
  const values = chart.lines.map(([field, name]) => {
    const value = valueAt(field, back);
    return `${name} ${isKnown(value) ? chart.format(value) : "unknown"}`;
  });
  let text = `${clock(timeAt(back))}: ${values.join(", ")}`;
  const all = withPeak ? valuesOf(chart.lines[0][0]) : [];
  const peak = Math.max(...all.filter(isKnown));
  if (isKnown(peak)) text += `. Highest: ${chart.format(peak)} at ${clock(timeAt(all.indexOf(peak)))}`;
  setAttribute(chart.plot, "aria-valuemax", stepsMax());
  setAttribute(chart.plot, "aria-valuenow", stepsMax() - back);
  setAttribute(chart.plot, "aria-valuetext", text);
}

function moveCursor(back) {
  cursorMs = back === null ? null : timeAt(within(back));
  if (history) charts.forEach(drawCursor);
}

function onKey(chart, event) {
  if (!history || event.altKey || event.ctrlKey || event.metaKey) return;
  const now = cursor() ?? newest(chart);
  const minute = 60000 / history.step_ms;
  const to = {
    ArrowLeft: now + 1, ArrowDown: now + 1, ArrowRight: now - 1, ArrowUp: now - 1,
    PageDown: now + minute, PageUp: now - minute, Home: stepsMax(), End: 0, Escape: null,
  }[event.key];
  if (to === undefined) return;
  event.preventDefault();
  moveCursor(to);
  describe(chart, cursor() ?? newest(chart), to === null);
}

function onPointer(chart, event) {
  if (!chart.scale) return;
  const { left, right } = chart.scale;
  moveCursor((stepsMax() * (right - event.clientX + chart.plot.getBoundingClientRect().left)) / (right - left));
}

function create(kind) {
  const element = copyOf("chart");
  const plot = element.querySelector(".plot");
  const values = kind.lines.map(() => html("b"));
  const chart = { ...kind, plot, values, when: element.querySelector(".when"), layers: plot.querySelectorAll("g") };
  setText(element.querySelector("h3"), kind.title);
  plot.setAttribute("aria-label", `${kind.title} over time`);
  kind.lines.forEach(([field, name], at) => {
    const sample = svg("svg", { "aria-hidden": true }, svg("path", { class: `line ${field}`, d: "M1 5h16" }));
    element.querySelector(".legend").append(html("span", {}, sample, values[at], ` ${name} `));
  });
  plot.addEventListener("keydown", (event) => onKey(chart, event));
  plot.addEventListener("pointerdown", (event) => onPointer(chart, event));
  plot.addEventListener("pointermove", (event) => onPointer(chart, event));
  // Keep the cursor after a touch ends, so that the user can read the values.
  plot.addEventListener("pointerleave", (event) => event.pointerType === "touch" || moveCursor(null));
  plot.addEventListener("blur", () => moveCursor(null));
  new ResizeObserver(() => history && draw(chart)).observe(plot);
  byId("charts").append(element);
  return chart;
}

const charts = CHARTS.map(create);

export function showCharts(newHistory, newSpanMs, events) {
  [history, spanMs] = [newHistory, newSpanMs];
  marks = events.filter((event) => event.kind === "leader").map((event) => event.time_ms);
  charts.forEach(draw);
}
