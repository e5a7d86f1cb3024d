// The view of the HTTP cache.

import {get, request, setting} from './api.js';
import {listTable} from './table.js';
import {el, fill, formatBytes, formatDuration} from './ui.js';
import {
  act, formatCount, formatPercent, formatTime, hiddenHeading, inlineForm, panel, textInput, tile, unfinished, update,
} from './widgets.js';

const maxPolledObjects = 1000;

function describePurge(purged, {by, value, soft}) {
  if (purged) return `Objects ${soft ? 'marked as stale' : 'purged'} on this edge: ${formatCount(purged)}.`;
  const hint = by === 'prefix' && value.includes('*') ? ' A * is no wildcard here; leave it out.' : '';
  return unfinished(`No object on this edge matches, so it has purged none.${hint}`);
}

function tiles(cache) {
  const hits = cache.hits + cache.stale;
  const usage = (title, used, limit) =>
    limit ? tile(title, formatBytes(used), `of ${formatBytes(limit)}`) : tile(title, 'off');
  return [
    tile('Hit ratio since the start', 'hit_ratio' in cache ? formatPercent(cache.hit_ratio) : '–', 'of the bytes'),
    tile('Hits', formatCount(hits), `${formatCount(cache.stale)} stale`),
    tile('Misses', formatCount(cache.misses), `${formatCount(cache.passed)} passed`),
    tile('Objects', formatCount(cache.objects), cache.errors > 0 && `${formatCount(cache.errors)} errors sent`),
    usage('Memory', cache.memory_bytes, cache.memory_limit_bytes),
    usage('Disk', cache.disk_bytes, cache.disk_limit_bytes),
  ];
}

export function cacheView() {
  const figures = el('.tiles'), content = el('.stack');
  const purgeForm = inlineForm(({by, value, soft}) => purge({by, value: value.trim(), soft: Boolean(soft)}),
    el('select', {name: 'by', 'aria-label': 'Purge by'},
      [['prefix', 'Prefix'], ['url', 'URL'], ['tag', 'Tag']].map(([value, label]) => el('option', {value}, label))),
    textInput('value', 'What to purge', {required: true, placeholder: '/live/'}),
    el('label.row', el('input', {type: 'checkbox', name: 'soft'}), 'Only mark as stale'), el('button', 'Purge'));
  const objects = listTable({
    title: 'Objects', operation: 'cache/objects', key: o => `${o.key} ${o.variant}`, empty: 'No objects.',
    controls: inlineForm(list,
      textInput('prefix', 'Path prefix', {type: 'search'}), el('button', 'List')),
    columns: [
      {title: 'Key', cell: o => o.key},
      {title: 'Status', cell: o => o.status},
      {title: 'Type', kind: 'wide', isUnlabeled: true, cell: o => [o.class, o.type].filter(Boolean).join(', ')},
      {title: 'Size', kind: 'number', cell: o => o.size_bytes >= 0 && formatBytes(o.size_bytes)},
      {title: 'Age', kind: 'number', cell: o => formatDuration(o.age_s)},
      {title: 'Fresh for', kind: 'number', cell: o => o.fresh_s < 0 ? 'stale' : formatDuration(o.fresh_s)},
    ],
  });
  const note = objects.content.appendChild(el('.row.pager.muted', {hidden: true}));
  let hasCache, purges = 0, listed; // listed has the time of the list, and the number of purges before it

  // purge purges by prefix, url or tag.
  function purge(order) {
    const {by, value, soft} = order;
    return act({
      question: `Purge the ${by === 'url' ? 'URL' : by} ${value} on all edges?`,
      run: () => request('POST', 'cache/purge', {body: {[by]: value, soft}}).finally(() => purges++),
      done: ({purged}) => describePurge(purged, order),
    });
  }

  function list(filter) {
    objects.filter(filter);
    listed = {time: Date.now(), purges};
    showNote();
  }

  const showNote = () =>
    update(note, `This cache is too large to list continuously. Listed at ${formatTime(listed.time)}; press List.`);

  async function refresh() {
    hasCache ??= (await setting('mode')).includes('cache');
    if (!hasCache) return fill(content, el('p.panel.empty', 'This edge does not cache: its -mode lacks cache.'));
    if (!content.hasChildNodes()) fill(content, figures, panel('Purge on all edges', purgeForm), objects.content);
    const cache = await get('cache');
    update(figures, tiles(cache));
    // Listing a large cache reads the disk, so it is repeated only on request, and after a purge.
    const isPolled = cache.objects <= maxPolledObjects;
    if (isPolled || listed?.purges !== purges) {
      const next = {time: Date.now(), purges};
      await objects.refresh();
      listed = next;
    }
    showNote();
    note.hidden = isPolled;
  }
  return {title: 'Cache', content: [hiddenHeading('Cache'), content], refresh};
}
