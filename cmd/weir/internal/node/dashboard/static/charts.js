// The tiles with the edge's load, each with a chart of up to an hour.

import {get} from './api.js';
import {el, formatBitrate, formatBytes} from './ui.js';
import {formatCount, formatPercent, statusCounts, statusTones, update} from './widgets.js';

const steps = (base, ...factors) => [0, 1, 2, 3, 4].flatMap(power => factors.map(factor => factor * base ** power));
const decimalSteps = steps(1000, 1, 2, 5, 10, 20, 50, 100, 200, 500);
const binarySteps = steps(1024, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512);
const ratioSteps = decimalSteps.map(step => step / 100);
const shorten = text => text.replace(/ (.?)(i?B|bit\/s)/, '$1').replace(' ', '');

// Each metric is a field of the API's samples. now gives a newer value from the node object, and top is the least
// height of the axis. A field that is byStatus has a figure, and a line, for each status class.
const metrics = [
  {title: 'Requests per second', field: 'requests_per_second', byStatus: true, format: formatCount, top: 2,
    note: (_, sample) => sample.failures_per_second > 0 && `(${formatCount(sample.failures_per_second)} failed)`},
  {title: 'Viewers', field: 'viewers', now: node => node.viewers, format: formatCount, color: 'accent', top: 2},
  {title: 'Egress', field: 'out_bits_per_second', now: node => node.out_bits_per_second, format: formatBitrate,
    color: 'accent', top: 1e6},
  {title: 'Origin link', field: 'origin_bits_per_second', format: formatBitrate, color: 'accent', top: 1e6,
    note: ({origin_limit_bits_per_second: limit}) => limit && `of ${formatBitrate(limit)}`},
  {title: 'Origins spared', field: 'spared_bits_per_second', format: formatBitrate, color: 'good', top: 1e6},
  {title: 'Live streams', field: 'live_streams', now: node => node.streams.live, format: formatCount, color: 'good',
    top: 2, note: node => `(${formatCount(node.streams.failed)} failed, ${formatCount(node.streams.idle)} idle)`},
  {title: 'Cache hit ratio', field: 'cache_hit_ratio', format: formatPercent, color: 'good', top: 1, steps: ratioSteps},
  {title: 'CPU', field: 'cpu_cores', format: formatPercent, color: 'warn', top: .02, steps: ratioSteps,
    note: () => 'of a core'},
  {title: 'Memory', field: 'memory_bytes', now: node => node.memory_bytes, format: formatBytes, color: 'warn',
    top: 2 ** 20, steps: binarySteps},
];

const historySeconds = 3600;
const seconds = sample => Date.parse(sample.time) / 1000;
const clock = (time, hasSeconds) => new Date(1000 * time).toTimeString().slice(0, hasSeconds ? 8 : 5);
const color = name => getComputedStyle(document.body).getPropertyValue('--' + name);

// axisStep returns the smallest round step of which two reach max.
const axisStep = (metric, max) => (metric.steps ?? decimalSteps).find(step => 2 * step >= Math.max(max, metric.top));

// linesOf returns the lines of a metric's chart. Each has a color, and reads its value from a sample.
const linesOf = ({field, color, byStatus}) => byStatus
  ? Object.entries(statusTones).map(([name, color]) => ({color, read: sample => sample[field]?.[name] ?? 0}))
  : [{color, read: sample => sample[field] ?? null}];

// withoutZeroRuns interrupts a line while it stays at 0, so that a healthy period has no red base line.
const withoutZeroRuns = values => values.map((value, i) => value || values[i - 1] || values[i + 1] ? value : null);

// totalOf returns a metric's value in a sample.
const totalOf = ({field, byStatus}, sample) =>
  byStatus ? Object.values(sample[field] ?? {}).reduce((sum, rate) => sum + rate, 0) : sample[field] ?? null;

function plotOptions(metric, onCursor) {
  const axis = {
    stroke: () => color('muted'), font: '10.5px system-ui, sans-serif', ticks: {show: false},
    grid: {stroke: () => color('line'), width: 1},
  };
  return {
    width: 0, height: 0, padding: [8, 16, 0, 0], legend: {show: false}, cursor: {y: false, drag: {x: false}},
    scales: {
      x: {range: (_, first, last) => [Math.min(first, last - 60), last]},
      y: {range: (_, min, max) => [0, 2 * axisStep(metric, max)]},
    },
    axes: [
      {...axis, size: 22, gap: 7, space: 52, incrs: [60, 120, 300, 600, 900, 1800, 3600],
        values: (_, times) => times.map(time => clock(time))},
      {...axis, size: 42, gap: 4, splits: (_, i, min, max) => [0, max / 2, max],
        values: (_, values) => values.map(value => shorten(metric.format(value)))},
    ],
    series: [{}, ...linesOf(metric).map(line => ({
      stroke: () => color(line.color), fill: () => color(line.color) + '26', width: 1.5, points: {show: false},
    }))],
    hooks: {setCursor: [onCursor]},
  };
}

function chartTile(metric) {
  const value = el('.value.truncate'), box = el('.chart', {role: 'img'});
  const lines = linesOf(metric), legend = el('span.legend');
  const plot = new uPlot(plotOptions(metric, showValue), [[], ...lines.map(() => [])], box);
  const resizing = new ResizeObserver(() => plot.setSize({width: box.clientWidth, height: box.clientHeight}));
  resizing.observe(box);
  let node, shown;

  // showValue shows the value under the pointer, or else the current one.
  function showValue() {
    if (!node) return;
    const i = plot.cursor.idx, sample = shown.at(i ?? -1) ?? {};
    const [number, note] = i == null
      ? [metric.now?.(node) ?? totalOf(metric, sample), metric.note?.(node, sample)]
      : [totalOf(metric, sample), clock(seconds(sample), true)];
    update(value, number == null ? '–' : metric.format(number), note && el('small', ' ', note));
    update(legend, metric.byStatus && statusCounts(sample[metric.field]));
  }

  function show(samples, newNode) {
    node = newNode;
    shown = samples;
    const values = samples.map(sample => totalOf(metric, sample));
    const [first, ...others] = lines.map(line => samples.map(line.read));
    plot.setData([samples.map(seconds), first, ...others.map(withoutZeroRuns)]);
    box.ariaLabel = `${metric.title} in the last hour: at most ${metric.format(Math.max(0, ...values))}`;
    showValue();
  }

  function close() {
    resizing.disconnect();
    plot.destroy();
  }

  const content = el(metric.byStatus ? '.panel.tile.double' : '.panel.tile',
    el('h2', metric.title, legend), value, box);
  return {content, show, close};
}

let samples = []; // outlives the view, so that only new samples are fetched

export function loadCharts() {
  const tiles = metrics.map(chartTile);
  async function refresh(nodePromise) {
    const [history, node] = await Promise.all([get('node/history', {after: samples.at(-1)?.time}), nodePromise]);
    samples.push(...history.samples.filter(sample => !samples.length || sample.time > samples.at(-1).time));
    samples = samples.filter(sample => seconds(sample) > seconds(samples.at(-1)) - historySeconds);
    for (const tile of tiles) tile.show(samples, node);
  }
  return {content: el('.tiles', tiles.map(tile => tile.content)), refresh, close: () => tiles.forEach(t => t.close())};
}
