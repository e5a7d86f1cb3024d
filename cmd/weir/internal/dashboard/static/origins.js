// The view of origin servers.

import {at, request} from './api.js';
import {listTable} from './table.js';
import {badge} from './ui.js';
import {actionButton, formatCount, formatPercent, formatSince, hiddenHeading} from './widgets.js';

const tones = {up: 'good', idle: 'muted', ejected: 'warn', down: 'bad'};

const drainButton = ({name, draining}) => actionButton(draining ? 'Resume' : 'Drain', {
  question: !draining && `Stop sending new viewers to ${name}?`,
  run: () => request('PATCH', at('origins', name), {body: {draining: !draining}}),
  done: `${draining ? 'Resumed' : 'Draining'} ${name}.`,
});

const count = (title, field) => ({title, kind: 'number', cell: origin => formatCount(origin[field])});

const maxListed = 20;

const listStreams = paths => paths.slice(0, maxListed).join(', ') +
  (paths.length > maxListed ? ` and ${formatCount(paths.length - maxListed)} more` : '');

export function originsView() {
  const {content, refresh} = listTable({
    title: 'Origins', operation: 'origins', key: o => `${o.scheme} ${o.name}`,
    empty: 'This edge has no -origin. Cameras and other sources are listed as streams.',
    rowClass: o => o.state === 'down' ? 'failed' : '',
    columns: [
      {title: 'Origin', cell: o => `${o.scheme}://${o.name}`},
      {title: 'State', isUnlabeled: true,
        cell: o => [badge(tones[o.state], o.state), o.draining && [' ', badge('warn', 'draining')],
          o.full && [' ', badge('warn', 'full')]]},
      {title: 'Since', cell: o => o.since && formatSince(o.since).replace('since ', '')},
      {title: 'Paths', cell: o => o.pools?.join(', ')},
      {title: 'Streams', kind: 'wide', cell: o => o.streams && listStreams(o.streams)},
      count('Weight', 'weight'),
      count('Sessions', 'sessions'),
      {title: 'Load', kind: 'number', cell: o => 'load' in o && formatPercent(o.load)},
      count('Connects', 'dials'),
      count('Failures', 'failures'),
      {title: 'Last error', kind: 'wide', cell: o => o.reason ?? o.last_error},
      {title: 'Actions', kind: 'actions', cell: drainButton},
    ],
  });
  return {title: 'Origins', content: [hiddenHeading('Origins'), content], refresh};
}
