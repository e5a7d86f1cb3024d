// The view of viewers, bans and blocks.

import {at, get, request} from './api.js';
import {revoke} from './share.js';
import {listTable} from './table.js';
import {el, formatBytes} from './ui.js';
import {
  act, actionButton, formatAge, formatTime, hiddenHeading, inlineForm, textInput, unfinished,
} from './widgets.js';

const ban = (address, hours = 24) => ({
  question: `Ban ${address} for ${hours} h, and disconnect its viewers?`, done: `Banned ${address}.`,
  run: () => request('PUT', at('bans', address), {params: {for: `${hours}h`}}),
});

const disconnect = viewer => ({
  question: `Disconnect ${viewer.address} from ${viewer.path}?`,
  run: () => request('DELETE', at('viewers', viewer.id)),
  done: `Disconnected ${viewer.address}, and blocked it from that stream for a minute.`,
});

const unban = address => ({
  run: () => request('DELETE', at('bans', address)), done: () => describeAccess(address, `Unbanned ${address}.`),
});

const unblock = address => ({
  run: () => request('DELETE', at('blocks', address)), done: () => describeAccess(address, `Unblocked ${address}.`),
});

// describeAccess reports a ban or block that still keeps an address out, or else returns the message for success.
async function describeAccess(address, success) {
  const [bans, blocks] = await Promise.all([get('bans', {address}), get('blocks', {address})]);
  const [ban] = bans.items, [block] = blocks.items;
  if (ban) {
    return unfinished(`The ban of ${ban.address} still applies to ${address}.`,
      actionButton(`Unban ${ban.address}`, unban(ban.address)));
  }
  if (block) {
    return unfinished(`${block.address} is not banned, but still blocked from ${block.path} until ` +
      `${formatTime(block.until)}, because it was disconnected.`, actionButton('Unblock', unblock(address)));
  }
  return confirmedBy(blocks, success);
}

// confirmedBy returns the message for success, unless a list lacks the items of some edges.
export const confirmedBy = ({unreachable}, success) =>
  unreachable ? unfinished(`${success} These edges have not confirmed it: ${unreachable.join(', ')}.`) : success;

// escapePath returns the value of the viewer list's path parameter, which the edge decodes once more.
const escapePath = path => path?.replaceAll('%', '%25');

// viewersOf returns the list of one stream's viewers, on all edges.
export async function viewersOf(path) {
  const list = await get('viewers', {path: escapePath(path), publishers: 'false', limit: 10_000});
  return {...list, items: list.items.filter(viewer => viewer.path === path)};
}

// toPrefix completes the start of an IPv4 address: 10.0.5. is 10.0.5.0/24.
function toPrefix(text) {
  if (!/^\d+(\.\d+){0,2}\.?$/.test(text)) return text;
  const octets = text.split('.').filter(Boolean);
  return `${[...octets, 0, 0, 0].slice(0, 4).join('.')}/${8 * octets.length}`;
}

// filterParams converts the filter form. A path selects a stream or a folder, and another text is searched for.
function filterParams(values) {
  const path = values.path.trim(), isWhole = path.startsWith('/');
  return {
    path: isWhole && escapePath(path), path_contains: !isWhole && path,
    address: toPrefix(values.address.trim()), user_contains: values.user.trim(),
  };
}

// viewerTable lists the viewers at or below a path, or all.
export const viewerTable = ({path}, options) => listTable({
  title: 'Viewers', operation: 'viewers', params: {path: escapePath(path), publishers: 'false'}, key: v => v.id,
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
    controls: inlineForm(values => viewers.filter(filterParams(values)),
      textInput('path', 'Path or folder', {type: 'search', value: path}), textInput('address', 'Address or prefix'),
      textInput('user', 'User'), el('button', 'Filter')),
  });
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
      {title: 'Actions', kind: 'actions', cell: b => actionButton('Unban', unban(b.address))},
    ],
  });
  const blocks = listTable({
    title: 'Blocked after a disconnect', operation: 'blocks', key: b => `${b.address} ${b.path} ${b.user}`,
    isOptional: true,
    columns: [
      {title: 'Address', cell: b => b.address},
      {title: 'User', cell: b => b.user},
      {title: 'Stream', isUnlabeled: true, cell: b => b.path},
      {title: 'Until', kind: 'wide', cell: b => formatTime(b.until)},
      {title: 'Actions', kind: 'actions', cell: b => actionButton('Unblock', unblock(b.address))},
    ],
  });
  return {
    title: 'Viewers',
    content: [hiddenHeading('Viewers'), viewers.content, bans.content, blocks.content],
    refresh: () => Promise.all([viewers.refresh(), bans.refresh(), blocks.refresh()]),
  };
}
