// The view of origin servers.

import {at, get, request} from './api.js';
import {listTable} from './table.js';
import {badge, copyButton, el} from './ui.js';
import {
  actionButton, causeFirst, formatAge, formatCount, formatPercent, formatSince, hiddenHeading, statusCounts, unfinished,
  update,
} from './widgets.js';

const tones = {up: 'good', idle: 'muted', ejected: 'warn', down: 'bad'};

const drainButton = ({name, draining}) => actionButton(draining ? 'Resume' : 'Drain', {
  question: !draining && `Stop sending new viewers to ${name}, at every edge?`,
  run: () => request('PATCH', at('origins', name), {body: {draining: !draining, everywhere: true}}),
  done: draining ? () => describeResume(name) : `Draining ${name}.`,
});

const readyCommand = 'weir agent -ready';

// describeResume asks for the origin again, since an edge cannot end the drain of an agent.
async function describeResume(name) {
  const {items} = await get('origins', {limit: 10_000});
  const origin = items.find(o => o.name === name && o.draining);
  if (!origin) return `Resumed ${name}.`;
  if (!origin.drained_by.includes('agent')) return unfinished(`${name} is still draining.`);
  return unfinished(`${name} is still drained by its agent ${origin.agent}. Start the agent if it has stopped, or run ` +
    'this on its host:', [el('code', readyCommand), copyButton(readyCommand, 'Copy the command')]);
}

const drainers = {operator: 'an operator', agent: 'its agent'};

const stateBadges = origin => [
  healthBadge(origin),
  origin.draining && [' ', badge('warn', 'draining')],
  origin.drained_by && el('span.muted', ' by ', origin.drained_by.map(by => drainers[by]).join(' and ')),
  origin.agent_lost && [' ', badge('bad', 'agent lost')],
  origin.full && [' ', badge('warn', 'full')],
];

// lastError dates an error that is over, so that it is not taken for a current one.
function lastError({reason, last_error: error, last_error_at: time}) {
  if (reason) return causeFirst(reason);
  return error && el('span.muted', time && `${formatAge(time)} ago: `, causeFirst(error));
}

// isFailing is true for an origin that fails most requests, even if it passes its health checks.
const isFailing = ({recent}) => recent.failures >= 3 && 2 * recent.failures > recent.requests;

// healthBadge does not call a drained origin up, since it gets no new viewers.
function healthBadge(origin) {
  if (origin.state !== 'up') return badge(tones[origin.state], origin.state);
  return isFailing(origin) ? badge('bad', 'failing') : !origin.draining && badge(tones.up, 'up');
}

const recentErrors = ({recent: {failures, requests}}) =>
  requests > 0 && el(failures ? 'span.bad' : 'span', `${formatCount(failures)} of ${formatCount(requests)}`);

const formatLatency = seconds => `${formatCount(Number((1000 * seconds).toPrecision(2)))} ms`;

const maxListed = 20;

const listStreams = paths => paths.slice(0, maxListed).join(', ') +
  (paths.length > maxListed ? ` and ${formatCount(paths.length - maxListed)} more` : '');

// formatSessions returns the sessions of all edges at an origin, and marks a count that may be too low.
function formatSessions({scheme, name, sessions}, totals) {
  const isComplete = totals && !totals.uncounted;
  return formatCount(Math.max(sessions, totals?.sessions[`${scheme}://${name}`] ?? 0)) + (isComplete ? '' : '+?');
}

export function originsView() {
  let totals, isCounting = false;
  const {content, refresh: showList} = listTable({
    title: 'Origins', operation: 'origins', key: o => `${o.scheme} ${o.name}`,
    empty: 'This edge has no -origin. Cameras and other sources are listed as streams.',
    rowClass: o => o.state === 'down' || isFailing(o) ? 'failed' : '',
    columns: [
      {title: 'Origin', cell: o => [o.agent && `${o.agent} `, `${o.scheme}://${o.name}`]},
      {title: 'State', kind: 'stacked', isUnlabeled: true, cell: stateBadges},
      {title: 'Since', cell: o => o.since && formatSince(o.since).replace('since ', '')},
      {title: 'Paths', cell: o => o.pools?.join(', ')},
      {title: 'Streams', kind: 'wide', cell: o => o.streams && listStreams(o.streams)},
      {title: 'Weight', kind: 'number', cell: o => formatCount(o.weight)},
      {title: 'Sessions', kind: 'number', cell: o => formatSessions(o, totals)},
      {title: 'Load', kind: 'number',
        cell: o => 'load' in o && !o.agent_lost && el('span.nowrap', formatPercent(o.load))},
      {title: 'Status in 25 s', kind: 'stacked', cell: o => statusCounts(o.recent)},
      {title: 'Errors', kind: 'number', cell: recentErrors},
      {title: 'First byte', kind: 'number',
        cell: o => o.recent.first_byte_seconds && formatLatency(o.recent.first_byte_seconds)},
      {title: 'Failed connects', kind: 'number', cell: o => `${formatCount(o.failures)} of ${formatCount(o.dials)}`},
      {title: 'Last error', kind: 'wide', cell: lastError},
      {title: 'Actions', kind: 'actions', cell: drainButton},
    ],
  });
  const note = content.appendChild(el('.row.pager.muted', {hidden: true}));

  // A silent edge delays the totals by seconds, so the list does not wait for them.
  async function showTotals() {
    isCounting = true;
    totals = await get('origin-sessions').catch(() => null);
    isCounting = false;
    update(note, totals?.uncounted?.map(({edge, reason}) => `Edge ${edge} ${reason}. `));
    note.hidden = !totals?.uncounted;
    await showList().catch(() => {}); // refresh reports the error
  }

  function refresh() {
    if (!isCounting) showTotals();
    return showList();
  }
  return {title: 'Origins', content: [hiddenHeading('Origins'), content], refresh};
}
