// The embed code of a stream, and its signed links and publishing keys.

import {at, get, request} from './api.js';
import {listTable} from './table.js';
import {badge, copyButton, el, fill} from './ui.js';
import {act, actionButton, formatTime, inlineForm, panel, textInput} from './widgets.js';

const urlLabels = {
  player: 'Player', rtsp: 'RTSP', hls: 'HLS', hls_ts: 'HLS for TVs', dash: 'DASH', mp4: 'MP4', ts: 'MPEG-TS',
  flv: 'FLV', rtmp: 'RTMP', srt: 'SRT', mjpeg: 'MJPEG', radio: 'Audio', whep: 'WHEP', whip: 'WHIP', browser: 'Browser',
  rewind_hls: 'HLS rewind', rewind_dash: 'DASH rewind', file: 'File',
};

function copyRow(label, text, what = `${label} URL`) {
  const code = el('code', text), isPage = label === 'Player' || label === 'Browser';
  return [
    el('dt', label),
    el('dd', isPage ? el('a', {href: text, target: '_blank'}, code) : code, copyButton(text, `Copy the ${what}`)),
  ];
}

function embedCode(player) {
  const src = (player + (player.includes('?') ? '&' : '?') + 'embed').replaceAll('&', '&amp;');
  return `<iframe src="${src}" title="Live stream" width="640" height="360" ` +
    'style="max-width:100%;height:auto;aspect-ratio:16/9;border:0" allow="autoplay; fullscreen"></iframe>';
}

const isLoopback = url => /^\w+:\/\/(localhost|127\.[\d.]+|\[::1\])[:/]/.test(url);

// urlRows returns the children of a <dl class="urls">.
export const urlRows = urls => [
  Object.entries(urlLabels).map(([name, label]) => urls[name] && copyRow(label, urls[name])),
  urls.player && copyRow('Embed', embedCode(urls.player), 'embed code'),
  Object.values(urls).some(isLoopback) && [
    el('dt.warn', 'Local only'), el('dd', 'These work only on this machine. Set front.public-address to share them.'),
  ],
];

// obsRows splits an RTMP URL into the two fields that encoders ask for.
function obsRows(url) {
  const i = url.lastIndexOf('/');
  return [copyRow('Server', url.slice(0, i)), copyRow('Stream key', url.slice(i + 1), 'stream key')];
}

// tokenPattern finds a JWT or a signed token in a URL.
const tokenPattern = /eyJ[\w-]+\.[\w-]+\.[\w-]{43,}|[\w-]{20,}\.[\w-]{43}/;

const kindOf = token => token.publish ? 'publishing key' : 'signed link';

export const revoke = id => ({
  question: 'Revoke it, and disconnect all that use it? This cannot be undone.', done: 'Revoked.',
  run: () => request('DELETE', at('tokens', id)),
});

const select = (name, label, options) => el('select', {name, 'aria-label': label},
  Object.entries(options).map(([value, text]) => el('option', {value}, text)));

// tokenRows shows the main URLs of a new token.
function tokenRows({publish, token, urls}) {
  if (publish) return [urls.rtmp && obsRows(urls.rtmp), urlRows(urls)];
  const {player, hls, dash, file, rtsp} = urls;
  if (Object.keys(urls).length) return urlRows({player, hls, dash: !player && dash, file, rtsp});
  return [
    copyRow('Token', token, 'token'),
    el('dt.warn', 'No URL'), el('dd', 'This edge knows no playlist below this path. Add ?token= and the token to one.'),
  ];
}

// tokenPanel issues, lists and revokes the tokens of a path.
export function tokenPanel(path) {
  const issued = el('div', {role: 'status'});
  let issuedID; // of the token that is on the screen

  async function create({kind, user, ttl}) {
    const token = await request('POST', 'tokens', {body: {path, user, for: ttl, publish: kind === 'key'}});
    fill(issued, panel(`New ${kindOf(token)} for ${user}`, el('span.muted', 'Copy it now. It is shown only once.'),
      el('dl.facts.urls.body', tokenRows(token))));
    issued.hidden = false;
    issuedID = token.id;
  }

  // refreshIssued removes the new token once it has expired, or any operator has revoked it.
  async function refreshIssued() {
    const id = issuedID;
    if (!id) return;
    const {items} = await get('tokens', {path, limit: 10_000});
    if (id !== issuedID || items.some(t => t.id === id && !t.revoked)) return;
    fill(issued).hidden = true;
    issuedID = null;
  }

  const tokens = listTable({
    title: 'Links and keys', operation: 'tokens', params: {path}, key: t => t.id, limit: 10,
    empty: 'No signed links or publishing keys.',
    controls: [
      inlineForm(values => act({run: () => create(values), done: 'Created.'}),
        select('kind', 'Kind', {link: 'Signed link', key: 'Publishing key'}),
        textInput('user', 'For (a name)', {required: true}),
        select('ttl', 'Expiry',
          {'24h': '1 day', '1h': '1 hour', '168h': '1 week', '720h': '30 days', '8760h': '1 year'}),
        el('button.primary', 'Create')),
      inlineForm(({token}) => act(revoke(token.match(tokenPattern)?.[0] ?? token.trim())),
        textInput('token', 'Other link or key', {required: true}), el('button', 'Revoke')),
    ],
    columns: [
      {title: 'For', cell: t => t.user ?? t.id},
      {title: 'Kind', isUnlabeled: true, cell: kindOf},
      {title: 'State', isUnlabeled: true, cell: t => t.revoked ? badge('bad', 'revoked') : badge('good', 'valid')},
      {title: 'Path', cell: t => t.path},
      {title: 'Expires', cell: t => formatTime(t.until)},
      {title: 'Actions', kind: 'actions', cell: t => !t.revoked && actionButton('Revoke', revoke(t.id))},
    ],
  });
  tokens.content.append(el('.row.pager.muted', `A link or key for ${path} also opens every path below it.`));
  issued.hidden = true;
  return {content: [tokens.content, issued], refresh: () => Promise.all([tokens.refresh(), refreshIssued()])};
}
