// The time-shift windows, and the disk that holds them.

import {get} from './api.js';
import {table} from './table.js';
import {badge, el, formatBytes, formatDuration} from './ui.js';
import {formatCount, formatSince, streamLink, update} from './widgets.js';

const maxRows = 100;

const secondsOf = ranges => ranges.reduce((sum, r) => sum + (Date.parse(r.end) - Date.parse(r.start)) / 1000, 0);
const gapsOf = ({ranges}) => Math.max(0, ranges.length - 1);
const formatRecorded = w => `${formatDuration(secondsOf(w.ranges))} of ${formatDuration(w.window_s)}`;

// timeshiftFacts describes the window of one stream, if it has one.
export const timeshiftFacts = w => w && {
  'Time-shift': [
    formatRecorded(w), w.ranges.length && formatSince(w.ranges[0].start),
    gapsOf(w) && `${formatCount(gapsOf(w))} ${gapsOf(w) > 1 ? 'gaps' : 'gap'}`,
    `${formatBytes(w.bytes)} at this edge`,
  ].filter(Boolean).join(', '),
  'Recording error': w.error ?? w.warning,
  'Last export': w.export && (w.export.last_file ?? 'none yet'),
  'Export error': w.export?.error,
};

const stateOf = w =>
  w.error ? badge('bad', 'failed') : w.recording ? badge('good', 'recording') : badge('muted', 'idle');

// timeshiftTable lists the windows of this edge, those that fail and the largest first. It is hidden without a disk.
export function timeshiftTable() {
  const usage = el('.row'), {content, show} = table({
    title: 'Time-shift', key: w => w.path, controls: usage, empty: 'Nothing is recorded at this edge.',
    columns: [
      {title: 'Stream', cell: streamLink},
      {title: 'State', isUnlabeled: true, cell: stateOf},
      {title: 'Error', kind: 'wide', isUnlabeled: true, cell: w => w.error ?? w.warning},
      {title: 'Last export', cell: w => w.export?.last_file?.split(/[/\\]/).at(-1)},
      {title: 'Recorded', kind: 'number', cell: formatRecorded},
      {title: 'Gaps', kind: 'number', cell: w => formatCount(gapsOf(w))},
      {title: 'Size', kind: 'number', cell: w => formatBytes(w.bytes)},
    ],
  });
  content.hidden = true;

  async function refresh() {
    const {used_bytes: used, limit_bytes: limit, error, streams} = await get('timeshift');
    content.hidden = !limit;
    if (!limit) return;
    update(usage, error && badge('bad', error), el('meter', {value: used, max: limit, 'aria-label': 'Disk use'}),
      `${formatBytes(used)} of ${formatBytes(limit)}`);
    streams.sort((a, b) => Boolean(b.error) - Boolean(a.error) || b.bytes - a.bytes);
    show(streams.slice(0, maxRows), streams.length);
  }
  return {content, refresh};
}
