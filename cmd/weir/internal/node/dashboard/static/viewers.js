// The view of viewers and bans.

import {at, request} from './api.js';
import {revoke} from './share.js';
import {listTable} from './table.js';
import {el, formatBytes} from './ui.js';
import {act, actionButton, formatAge, formatTime, hiddenHeading, inlineForm, textInput} from './widgets.js';

const ban = (address, hours = 24) => ({
  question: `Ban ${address} for ${hours} h, and disconnect its viewers?`, done: `Banned ${address}.`,
  run: () => request('PUT', at('bans', address), {params: {for: `${hours}h`}}),
});

const disconnect = viewer => ({
  question: `Disconnect ${viewer.address} from ${viewer.path}?`, done: `Disconnected ${viewer.address}.`,
  run: () => request('DELETE', at('viewers', viewer.id)),
});

// viewerTable lists the viewers that match the API's parameters.
export const viewerTable = (params, options) => listTable({
  title: 'Viewers', operation: 'viewers', params: {...params, publishers: 'false'}, key: viewer => viewer.id,
  empty: 'No viewers.', ...options,
  columns: [
    {title: 'Address', cell: v => v.address},
    {title: 'User', cell: v => v.user},
    {title: 'Token', cell: v => v.token_id && el('code', v.token_id)},
    {title: 'Stream', isUnlabeled: true, cell: v => v.path},
    {title: 'Protocol', isUnlabeled: true, cell: v => v.protocol.toUpperCase()},
    {title: 'Duration', kind: 'number', cell: v => formatAge(v.since)},
    {title: 'Sent', kind: 'number', cell: v => formatBytes(v.sent_bytes)},
    {title: 'User agent', kind: 'wide', isUnlabeled: true, cell: v => v.user_agent && el('span.muted', v.user_agent)},
    {title: 'Actions', kind: 'actions',
      cell: v => [actionButton('Disconnect', disconnect(v)), actionButton('Ban', ban(v.address)),
        v.token_id && actionButton('Revoke', revoke(v.token_id))]},
  ],
});

export function viewersView(params) {
  const path = params.get('path');
  const viewers = viewerTable({path}, {
    controls: inlineForm(values => viewers.filter(values),
      textInput('path', 'Path or folder', {type: 'search', value: path}), textInput('address', 'Address or prefix'),
      textInput('user', 'User'), el('button', 'Filter')),
  });
  const unban = ({address}) => ({run: () => request('DELETE', at('bans', address)), done: `Unbanned ${address}.`});
  const bans = listTable({
    title: 'Bans', operation: 'bans', key: b => b.address + b.manual, empty: 'No bans.',
    controls: inlineForm(({address, hours}) => act(ban(address.trim(), hours)),
      textInput('address', 'Address to ban', {required: true}),
      el('select', {name: 'hours', 'aria-label': 'Duration'},
        [[24, '1 day'], [1, '1 hour'], [168, '1 week']].map(([value, label]) => el('option', {value}, label))),
      el('button', 'Ban')),
    columns: [
      {title: 'Address', cell: b => b.address},
      {title: 'Set by', cell: b => b.manual ? 'an operator' : 'admission control'},
      {title: 'Until', kind: 'wide', cell: b => formatTime(b.until)},
      {title: 'Actions', kind: 'actions', cell: b => actionButton('Unban', unban(b))},
    ],
  });
  return {
    title: 'Viewers',
    content: [hiddenHeading('Viewers'), viewers.content, bans.content],
    refresh: () => Promise.all([viewers.refresh(), bans.refresh()]),
  };
}
