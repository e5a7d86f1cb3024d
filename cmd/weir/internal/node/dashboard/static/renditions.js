// The table of a ladder's renditions.

import {table} from './table.js';
import {badge, el, stateBadge} from './ui.js';
import {streamLink} from './widgets.js';

const nameOf = r => r.height ? `${r.height}p` : r.name ?? r.path;

// renditionTable returns a table whose show takes a stream. It is hidden unless that is a ladder.
export function renditionTable() {
  const {content, show} = table({
    title: 'Renditions', key: r => `${r.path} ${r.name}`,
    columns: [
      {title: 'Stream', cell: streamLink},
      {title: 'State', isUnlabeled: true, cell: stateBadge},
      {title: 'Height', kind: 'number', cell: r => r.height},
      {title: 'GOP', kind: 'number', cell: r => r.gop_s && `${r.gop_s} s`},
      {title: 'Keyframes', cell: r => r.aligned ? 'aligned' : r.aligned === false && badge('warn', 'not aligned')},
    ],
  });
  content.hidden = true;
  return {
    content,
    show({renditions = []}) {
      show(renditions);
      content.hidden = !renditions.length;
    },
  };
}

// alignmentNotices name the renditions whose keyframes are not those of the first one.
export function alignmentNotices({renditions = []}) {
  const first = renditions.find(r => r.aligned), describe = r => `${nameOf(r)} (GOP ${r.gop_s} s)`;
  return first && renditions.filter(r => r.aligned === false).map(r => el('p.notice.warn',
    `The keyframes of ${describe(r)} do not coincide with those of ${describe(first)}, ` +
    'so HLS has no low latency.'));
}
