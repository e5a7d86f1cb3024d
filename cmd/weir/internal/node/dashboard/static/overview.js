// The first view: problems, load, streams, publishers, time-shift and VOD.

import {get} from './api.js';
import {loadCharts} from './charts.js';
import {publisherTable} from './publishers.js';
import {listTable} from './table.js';
import {timeshiftTable} from './timeshift.js';
import {el, formatBitrate, formatDuration, icon, stateBadge} from './ui.js';
import {vodTable} from './vod.js';
import {
  causeFirst, describeProxied, formatCount, formatSince, hiddenHeading, link, panel, streamLink, streamName,
  textInput, update,
} from './widgets.js';

export function overview(params) {
  const parts = [
    problems(summary => view.title = summary || 'Overview'),
    loadCharts(), streams(params), publisherTable({}), timeshiftTable(), vodTable(),
  ];
  const view = {
    title: 'Overview',
    content: [hiddenHeading('Overview'), parts.map(part => part.content)],
    refresh: node => Promise.all(parts.map(part => part.refresh(node))),
    close: () => parts.forEach(part => part.close?.()),
  };
  return view;
}

// problems lists the alerts. onSummary gets their number as a text, or '' if there are none.
function problems(onSummary) {
  const few = 6, many = 500;
  let limit = few;
  const title = el('span.bad'), list = el('ul'), more = el('button.quiet', {type: 'button', onclick: toggle});
  const box = panel(title, more, list), allWell = el('p.notice.good', 'No problems.');
  box.classList.add('problems');
  const welcome = el('p.notice', el('span', 'Weir is running. ', el('a', {href: link('source')}, 'Add a source'),
    ', such as a camera. To cache or balance a server, start Weir with ', el('code', '-origin URL'), '.'));
  box.hidden = allWell.hidden = welcome.hidden = true;

  function toggle() {
    limit = limit === few ? many : few;
    dispatchEvent(new Event('refresh'));
  }

  function subject(alert) {
    if (alert.server && alert.push) return el('a', {href: link('pushes')}, 'Pushes');
    if (alert.server) return el('a', {href: link('', {state: 'failed', q: alert.server})}, alert.server);
    if (alert.streams) return el('span', streamLink(alert), ' and others');
    if (alert.path) return streamLink(alert);
    if (alert.origin) return el('a', {href: link('origins')}, `Origin ${alert.origin}`);
    if (alert.edge) return el('a', {href: link('cluster')}, `Edge ${alert.edge}`);
    return el('a', {href: link('edge')}, 'This edge');
  }

  async function refresh(node) {
    const [{items, total}, {empty}] = await Promise.all([get('alerts', {limit}), node]);
    const summary = total === 1 ? '1 problem' : `${formatCount(total)} problems`;
    onSummary(total ? summary : '');
    update(title, summary);
    update(more, limit === few ? 'Show more' : 'Show fewer');
    update(list, items.map(alert => el('li', subject(alert),
      el('span.grow', alert.streams && `${formatCount(alert.streams)} ${alert.push ? 'pushes' : 'streams'}: `,
        alert.message, alert.error && el('span.muted.cause', ` (${alert.error})`)),
      alert.since && el('span.muted', formatSince(alert.since)))));
    more.hidden = total <= few;
    box.hidden = !total;
    welcome.hidden = !empty;
    allWell.hidden = total > 0 || empty;
  }
  return {content: [welcome, box, allWell], refresh};
}

const note = stream => stream.name ?? describeProxied(stream);
const video = stream => stream.tracks?.find(track => track.type === 'video') ?? {};

// figure creates a column that is empty unless the splitter has the stream live, or the value is not zero.
const figure = (title, field, format) => ({
  title, kind: 'number', sort: '-' + field,
  cell: s => (s.state === 'live' && !describeProxied(s) || s[field] > 0) && format(s[field]),
});

const columns = [
  {title: 'Stream', sort: 'path', cell: s => [streamLink(s), note(s) && el('span.muted', ' ', note(s))]},
  {title: 'State', sort: 'state', isUnlabeled: true, cell: stateBadge},
  {title: 'Codecs', sort: '-codecs', isUnlabeled: true,
    cell: s => [...new Set(s.tracks?.map(track => track.codec))].join(', ')},
  {title: 'Resolution', sort: '-resolution', kind: 'number', isUnlabeled: true,
    cell: s => video(s).width && `${video(s).width}×${video(s).height}`},
  {title: 'FPS', sort: '-frame_rate', kind: 'number', cell: s => video(s).frame_rate},
  figure('In', 'in_bits_per_second', formatBitrate),
  figure('Out', 'out_bits_per_second', formatBitrate),
  figure('Viewers', 'viewers', formatCount),
  figure('Uptime', 'uptime_s', formatDuration),
  figure('Reconnects', 'reconnects', formatCount),
  figure('Lag', 'lag_s', (lag = 0) => `${lag} s`),
  figure('Loss', 'loss_ratio', (loss = 0) => `${+(100 * loss).toFixed(1)}%`),
  {title: 'Last error', sort: '-last_error_at', kind: 'wide', isUnlabeled: true,
    cell: s => s.last_error && el(s.state === 'failed' ? 'span.bad' : 'span.muted', causeFirst(s.last_error))},
];

// openPath goes to the page of a stream that need not exist yet, for its keys and its embed code.
function openPath() {
  const path = prompt('The path that the encoder will publish to', '/live/')?.trim();
  if (path) location.hash = link('stream', {path: path.replace(/^\/?/, '/')});
}

// streams creates the stream table. The edge searches, sorts and pages it, and the URL keeps the choices.
function streams(params) {
  const choices = {q: params.get('q'), state: params.get('state'), sort: params.get('sort') ?? 'state'};
  const search = textInput('q', 'Search streams', {
    type: 'search', placeholder: 'Search', value: choices.q, oninput: () => choose({q: search.value.trim()}),
  });
  const state = el('select', {'aria-label': 'State', onchange: () => choose({state: state.value})},
    el('option', {value: ''}, 'All states'),
    ['live', 'vod', 'connecting', 'failed', 'idle']
      .map(name => el('option', {selected: name === choices.state}, name)));
  const reverse = sort => sort.startsWith('-') ? sort.slice(1) : '-' + sort;
  const table = listTable({
    title: 'Streams', operation: 'streams', params: choices, columns, key: streamName, rowClass: s => s.state,
    empty: 'No streams.', onSort: sort => choose({sort: sort === choices.sort ? reverse(sort) : sort}),
    controls: [
      search, state, el('button', {type: 'button', onclick: openPath}, 'Prepare an event'),
      el('a.button.primary', {href: link('source')}, icon('plus'), 'Add source'),
    ],
  });
  table.showOrder(choices.sort);

  function choose(changes) {
    table.filter(changes);
    table.showOrder(choices.sort);
    history.replaceState(null, '', link('', choices));
  }
  return table;
}
