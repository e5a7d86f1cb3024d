// The table of VOD folders and assets, and the view of one file's tracks.

import {at, get} from './api.js';
import {trackFacts} from './media.js';
import {listTable} from './table.js';
import {el} from './ui.js';
import {formatCount, inlineForm, link, panel, textInput, update} from './widgets.js';

export const vodTable = () => listTable({
  title: 'Video on demand', operation: 'vod', key: m => `${m.path} ${m.location}`, isOptional: true,
  columns: [
    {title: 'Path', cell: m => m.url ? el('a', {href: m.url, target: '_blank'}, m.path) : m.path},
    {title: 'Location', kind: 'wide', isUnlabeled: true, cell: m => m.location ?? 'the origins'},
    {title: 'Viewers', kind: 'number',
      cell: m => el('a', {href: link('viewers', {path: m.path})}, formatCount(m.viewers))},
    {title: 'Tracks', kind: 'actions', cell: m => el('a.button', {href: link('vod', {path: m.path})}, 'Tracks')},
  ],
});

// vodView asks only once, because the edge may have to read the file from its origin.
export function vodView(params) {
  const path = params.get('path') ?? '', result = el('.body', {role: 'status'}, 'Opening the file…');
  const form = inlineForm(values => location.hash = link('vod', values),
    textInput('path', 'Path of a file', {value: path, required: true}), el('button', 'Show'));
  get(at('vod', path)).then(
    ({tracks}) => update(result, el('dl.facts', trackFacts(tracks))),
    error => update(result, el('p.notice.warn', `${path}: ${error.message}`)));
  return {title: path, content: [el('h1', path), panel('Tracks', form, result)], refresh: async () => {}};
}
