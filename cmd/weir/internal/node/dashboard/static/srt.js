// The table of a stream's SRT connections.

import {listTable} from './table.js';
import {badge} from './ui.js';
import {formatAge, formatCount} from './widgets.js';

const milliseconds = seconds => `${Math.round(1000 * seconds)} ms`;

// formatLoss shows a count with its share of all packets.
const formatLoss = ({lost_packets: lost, packets}) =>
  lost && packets ? `${formatCount(lost)} (${(100 * lost / packets).toFixed(1)}%)` : formatCount(lost);

// srtTable lists the SRT connections of a path. It is hidden while there are none.
export const srtTable = path => listTable({
  title: 'SRT connections', operation: 'srt-connections', params: {path}, key: c => `${c.address} ${c.since}`,
  isOptional: true,
  columns: [
    {title: 'Role', isUnlabeled: true, cell: c => c.role},
    {title: 'Address', cell: c => c.address},
    {title: 'Encryption', cell: c => c.key_bits ? `AES-${c.key_bits}` : 'none'},
    {title: 'Duration', kind: 'number', cell: c => formatAge(c.since)},
    {title: 'Latency', kind: 'number', cell: c => milliseconds(c.latency_s)},
    {title: 'RTT', kind: 'number', cell: c => milliseconds(c.rtt_s)},
    {title: 'Lost', kind: 'number', cell: formatLoss},
    {title: 'Retransmitted', kind: 'number', cell: c => formatCount(c.retransmitted_packets)},
    {title: 'Dropped', kind: 'number',
      cell: c => c.dropped_packets ? badge('bad', formatCount(c.dropped_packets)) : '0'},
  ],
});
