// The table of pushes, and the form that adds and edits one.

import {at, get, request} from './api.js';
import {listTable} from './table.js';
import {badge, el, fill, formatBitrate} from './ui.js';
import {actionButton, causeFirst, editedFields, hiddenHeading, link, streamLink, toast} from './widgets.js';

const tones = {sending: 'good', connecting: 'warn', failed: 'bad'};

const actions = ({id, paused}) => [
  actionButton(paused ? 'Resume' : 'Pause', {
    run: () => request('PATCH', at('pushes', id), {body: {paused: !paused}}),
    done: `${paused ? 'Resumed' : 'Paused'} the push ${id}.`,
  }),
  el('button', {type: 'button', onclick: () => location.hash = link('push', {id})}, 'Edit'),
  actionButton('Remove', {
    question: `Remove the push ${id}?`, run: () => request('DELETE', at('pushes', id)), done: `Removed the push ${id}.`,
  }),
];

const isWildcard = push => push.path.endsWith('/*');

function describe(push) {
  if (push.state === 'failed') return causeFirst(push.last_error);
  return [
    isWildcard(push) && push.streams?.map(stream => stream.path).join(', '),
    push.published_only && 'only while an encoder delivers', !push.editable && 'set in the configuration',
    push.last_error && `last error: ${causeFirst(push.last_error)}`,
  ].filter(Boolean).join('; ');
}

// pushTable lists the pushes that match the API's parameters.
export const pushTable = params => listTable({
  title: 'Pushes', operation: 'pushes', params, key: p => p.id, rowClass: p => p.state,
  empty: 'No pushes. A push sends a stream to a platform or another server.',
  controls: el('a.button', {href: link('push', {path: params.path})}, 'Add push'),
  columns: [
    {title: 'Name', cell: p => p.id},
    !params.path && {title: 'Stream', isUnlabeled: true, cell: p => isWildcard(p) ? p.path : streamLink(p)},
    {title: 'State', isUnlabeled: true, cell: p => badge(tones[p.state] ?? 'muted', p.state)},
    {title: 'Server', isUnlabeled: true, cell: p => p.server},
    {title: 'Edge', cell: p => p.node},
    {title: 'Bitrate', kind: 'number', cell: p => p.out_bits_per_second ? formatBitrate(p.out_bits_per_second) : ''},
    {title: 'Details', kind: 'wide', isUnlabeled: true, cell: describe},
    {title: 'Actions', kind: 'actions', cell: p => p.editable && actions(p)},
  ].filter(Boolean),
});

export function pushesView() {
  const {content, refresh} = pushTable({});
  return {title: 'Pushes', content: [hiddenHeading('Pushes'), content], refresh};
}

export function pushView(params) {
  const id = params.get('id'), title = id ? `Edit the push ${id}` : 'Add a push', content = el('.columns');
  async function refresh() {
    const old = id ? await get(at('pushes', id)) : {path: params.get('path')};
    if (!content.hasChildNodes()) fill(content, editor(old)); // a refresh must not touch what the operator has typed
  }
  return {title, content: [el('h1', title), content], refresh};
}

// editor creates the form for a push. The API does not reveal its URL, so an empty field keeps that.
function editor(old) {
  const isNew = !old.id, error = el('p.notice.bad', {role: 'alert', hidden: true});
  const field = (label, name, attributes, hint) => el('label.field.full', label,
    el('input', {name, value: old[name], autocomplete: 'off', spellcheck: 'false', ...attributes}),
    hint && el('small', hint));
  const checkbox = (name, label) =>
    el('label.row.full', el('input', {name, type: 'checkbox', checked: old[name]}), label);

  async function save(form) {
    const id = form.elements.id.value;
    if (isNew && (await get('pushes', {scope: 'node', limit: 10_000})).items.some(push => push.id === id)) {
      throw new Error(`There is already a push named ${id}.`);
    }
    const edited = editedFields(form), body = {...edited, id: undefined, url: edited.url || undefined};
    if (isNew) body.path = form.elements.path.value.trim(); // the link to this form may have filled it in
    await request(isNew ? 'PUT' : 'PATCH', at('pushes', id), {body});
    toast('good', `Saved the push ${id}.`);
    location.hash = link('pushes');
  }

  function onsubmit(event) {
    event.preventDefault();
    save(event.target).catch(({message}) => fill(error, message).hidden = false);
  }

  return el('form.panel.stack', {onsubmit},
    el('.fields',
      field('Name', 'id', {required: true, readonly: !isNew, pattern: '\\w[\\w.\\-]*', placeholder: 'youtube'},
        'Letters, digits, dots, hyphens and underscores.'),
      field('Stream', 'path', {required: true, placeholder: '/live/show'},
        '/live/* sends each stream below /live/, with its name in place of a * in the URL.'),
      field('URL with the stream key', 'url',
        {required: isNew, placeholder: isNew ? 'rtmps://a.rtmps.youtube.com/live2/KEY' : old.server + '/…'},
        isNew ? 'RTMP, RTMPS, SRT, UDP or RTP. The key is never shown again.' : 'Leave it empty to keep the URL.'),
      checkbox('published_only', 'Send only while an encoder delivers'),
      checkbox('paused', 'Paused')),
    error, el('.row', el('button.primary', 'Save'), el('a.button', {href: link('pushes')}, 'Cancel')));
}
