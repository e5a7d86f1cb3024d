// The table of the encoders that publish to this edge.

import {at, request} from './api.js';
import {listTable} from './table.js';
import {badge, formatBitrate} from './ui.js';
import {actionButton, formatAge, streamLink} from './widgets.js';

const tones = {active: 'good', standby: 'muted', silent: 'bad'};

const disconnect = publisher => ({
  question: `Disconnect the ${publisher.role} publisher of ${publisher.path}?`,
  done: `Disconnected ${publisher.address}.`,
  run: () => request('DELETE', at('publishers', publisher.id)),
});

const forwardedTo = publisher => `${publisher.path} to ${publisher.origin ?? 'no origin'}`;

// publisherTable lists the publishers that match the API's parameters. It is hidden while there are none.
export const publisherTable = params => listTable({
  title: 'Publishers', operation: 'publishers', params, key: p => p.id, isOptional: true,
  columns: [
    !params.path && {title: 'Stream', isUnlabeled: true, cell: p => p.push ? forwardedTo(p) : streamLink(p)},
    {title: 'Role', isUnlabeled: true, cell: p => p.role},
    {title: 'State', isUnlabeled: true, cell: p => badge(tones[p.state], p.state)},
    {title: 'Address', cell: p => p.address},
    {title: 'User', cell: p => p.user},
    {title: 'Protocol', isUnlabeled: true, cell: p => p.protocol.toUpperCase()},
    {title: 'Duration', kind: 'number', cell: p => formatAge(p.since)},
    {title: 'Bitrate', kind: 'number', cell: p => formatBitrate(p.in_bits_per_second)},
    {title: 'Keyframe interval', kind: 'number',
      cell: p => p.keyframe_interval_s && `${p.keyframe_interval_s.toFixed(1)} s`},
    {title: 'Actions', kind: 'actions', cell: p => actionButton('Disconnect', disconnect(p))},
  ].filter(Boolean),
});
