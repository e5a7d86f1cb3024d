// The view of recent events.

import {listTable} from './table.js';
import {badge} from './ui.js';
import {causeFirst, formatTime, hiddenHeading, streamLink} from './widgets.js';

const tones = {
  up: 'good', down: 'bad', switched: 'warn', connected: 'good', disconnected: 'warn', gap: 'bad', raised: 'bad',
  cleared: 'good',
};
const typeBadge = ({type}) => badge(tones[type.split('.')[1]] ?? 'muted', type.replace('.', ' '));

const describe = event => [
  event.reason?.replaceAll('_', ' '), event.address, event.push, event.message, causeFirst(event.error),
  event.path && event.origin && [event.previous_origin, event.origin].filter(Boolean).join(' → '),
].filter(Boolean).join(': ');

// eventTable lists the events that match the API's parameters.
export const eventTable = (params, options) => listTable({
  title: 'Recent events', operation: 'events/recent', params, key: event => event.id, empty: 'No events.', ...options,
  columns: [
    {title: 'Time', cell: e => formatTime(e.time)},
    {title: 'Event', isUnlabeled: true, cell: typeBadge},
    !params.path && {title: 'Stream or origin', isUnlabeled: true, cell: e => e.path ? streamLink(e) : e.origin},
    {title: 'Details', kind: 'wide', isUnlabeled: true, cell: describe},
  ].filter(Boolean),
});

export function eventsView() {
  const {content, refresh} = eventTable({});
  return {title: 'Events', content: [hiddenHeading('Events'), content], refresh};
}
