// The form that adds, tests, edits and removes a source.

import {AccessError, at, get, request} from './api.js';
import {cannotDecode, decodeFrame, trackFacts} from './media.js';
import {el, fill, stateBadge} from './ui.js';
import {confirmedBy, viewersOf} from './viewers.js';
import {act, actionButton, countOf, editedFields, link, panel, toast, unfinished} from './widgets.js';

// describeRemoval reports the viewers of a removed source, which the edge does not disconnect by itself.
async function describeRemoval(path) {
  const viewers = await viewersOf(path), {length} = viewers.items;
  if (!length) return confirmedBy(viewers, `Removed ${path}.`);
  return unfinished(`Removed ${path}, but it still has ${countOf(length, 'viewer')}.`,
    actionButton('Disconnect them', {run: () => disconnectAll(path), done: () => describeRemoval(path)}));
}

// disconnectAll blocks the viewers only briefly, so that they can play a new source at the path.
async function disconnectAll(path) {
  for (const {id} of (await viewersOf(path)).items) {
    // A viewer may have left meanwhile. describeRemoval counts those that remain.
    await request('DELETE', at('viewers', id), {params: {for: '1s'}}).catch(error => {
      if (error instanceof AccessError) throw error;
    });
  }
}

export function removeButton(path) {
  const run = async () => {
    await request('DELETE', at('sources', path));
    history.replaceState(null, '', link(''));
    dispatchEvent(new Event('hashchange')); // at once, so that the removed stream is not requested again
  };
  const onclick = () => act({question: `Remove the source ${path}?`, run, done: () => describeRemoval(path)});
  return el('button.danger', {type: 'button', onclick}, 'Remove');
}

export function sourceView(params) {
  const path = params.get('path'), title = path ? `Edit ${path}` : 'Add a source', content = el('.stack');
  async function refresh() {
    if (content.hasChildNodes()) return; // a refresh must not touch what the operator has typed
    const [old, node] = await Promise.all([path ? get(at('sources', path)) : {}, get('node')]);
    const isStored = node.keeps_state || (await get('cluster')).shares_sources;
    if (content.hasChildNodes()) return;
    fill(content,
      !isStored && el('p.notice.warn', 'This edge saves no state, so it keeps the source only until it restarts.'),
      editor(old));
    content.querySelector('input:not([readonly])').focus();
  }
  return {title, content: [el('h1', title), content], refresh};
}

// editor creates the form for a source, which is empty for a new one, and the panel for its test.
function editor(old) {
  const error = el('p.notice.bad', {role: 'alert', hidden: true});
  const result = el('.stack.body', {'aria-live': 'polite'},
    el('.screen', el('p', 'Test the source to see its codecs and a frame.')));
  const testButton = el('button', {type: 'button', onclick: () => attempt(test)}, 'Test');
  const form = el('form.panel.stack', {onsubmit, oninput}, fields(old), error, el('.row',
    el('button.primary', 'Save'), testButton, el('a.button', {href: old.path ? link('stream', {path: old.path}) : '#/'},
      'Cancel'), el('.grow'), old.path && removeButton(old.path)));
  let isBusy = false;

  // oninput keeps the password field from saying "unchanged" if the password would not be kept.
  function oninput() {
    if (!old.has_password) return;
    const {url, username} = editedFields(form), isKept = !url || serverOf(url) === serverOf(old.server);
    form.elements.password.placeholder = username === '' ? '' : isKept ? 'unchanged' : 'needed for the new server';
  }

  function onsubmit(event) {
    event.preventDefault();
    attempt(save);
  }

  async function attempt(action) {
    if (isBusy || !form.elements.url.reportValidity()) return;
    isBusy = error.hidden = true;
    await action(sourceInput(form)).catch(({message}) => {
      fill(error, message.replace(/-source \/\S*: /g, '')).hidden = false; // the form has no flags
      error.scrollIntoView({block: 'nearest'});
    });
    isBusy = false;
  }

  async function save(body) {
    const path = '/' + form.elements.path.value.trim().replace(/^\/+|\/+$/g, '');
    if (/\/\.{0,2}(\/|$)/.test(path)) throw new Error('The path must look like /cam/door.');
    if (!old.path && (await get('sources', {q: path, limit: 10_000})).items.some(source => source.path === path)) {
      throw new Error(`${path} already has a source. Choose another path, or edit that one.`);
    }
    const saved = await request(old.path ? 'PATCH' : 'PUT', at('sources', path), {body});
    toast('good', `Saved ${saved.path}.`);
    location.hash = link('stream', {path: saved.path});
  }

  async function test(body) {
    fill(result, el('.screen', el('p', 'Testing, for up to 15 s…'))).scrollIntoView({block: 'nearest'});
    try {
      fill(result, await testResult(await request('POST', 'source-tests', {params: {path: old.path}, body})));
    } catch (failure) {
      fill(result, el('.screen', el('p', 'Not tested')));
      throw failure;
    }
  }

  return el('.columns', form, panel('Test', null, result));
}

// serverOf returns the scheme, host and port of a URL, for a hint. The edge decides whether it keeps a password.
const serverOf = url => url.match(/^[^/]*\/\/[^/?#]*/)?.[0].toLowerCase().replace(/^(rtsp:.*):554$/, '$1');

async function testResult(result) {
  if (result.state !== 'live') return [el('div', stateBadge(result)), el('p.notice.bad', result.last_error)];
  const {frame} = result, bytes = frame && Uint8Array.from(atob(frame.data), c => c.charCodeAt(0));
  const canvas = frame && await decodeFrame(new Blob([bytes], {type: frame.content_type}));
  return [
    el('.screen', canvas ?? el('p', frame ? cannotDecode : 'No video')),
    el('div', stateBadge(result)), el('dl.facts', trackFacts(result.tracks)),
  ];
}

// fields creates the inputs. The API reveals neither a source's URL nor its secrets, so an empty field keeps them.
function fields(old) {
  const field = (label, control, hint, width = '') =>
    el('label.field' + width, label, control, hint && el('small', hint));
  const input = (name, attributes) =>
    el('input', {name, value: old[name], autocomplete: 'off', spellcheck: 'false', ...attributes});
  const lines = (name, placeholder) => el('textarea', {name, rows: 2, placeholder, spellcheck: 'false'});
  const checkbox = (name, label) => el('label.row.full', input(name, {type: 'checkbox', checked: old[name]}), label);
  const isNew = !old.path, keeps = 'Leave it empty to keep the current value.';
  const transports = ['', 'tcp', 'udp', 'auto'].map(value =>
    el('option', {value, selected: value === old.transport}, value || 'default'));
  return [
    el('.fields',
      field('Path', input('path', {required: true, readonly: !isNew, placeholder: '/cam/door'})),
      field('Display name', input('name', {placeholder: 'Front door'})),
      field('URL', input('url', {required: isNew, placeholder: isNew ? 'rtsp://10.0.0.9/stream1' : old.server + '/…'}),
        isNew ? 'RTSP, RTMP, SRT, HTTP (HLS, MPEG-TS, Icecast), UDP or RTP.'
          : `${keeps} Another host or port needs the password again.`,
        '.full'),
      field('User name', input('username')),
      field('Password', input('password', {
        type: 'password', autocomplete: 'new-password', placeholder: old.has_password && 'unchanged',
      })),
      checkbox('always', 'Stay connected without viewers')),
    el('details', el('summary', 'More options'), el('.fields',
      field('Group', input('group')),
      field('RTSP transport', el('select', {name: 'transport'}, transports)),
      field('Logo URL', input('logo')),
      field('XMLTV ID', input('tvg_id')),
      field('Backup URLs, one per line', lines('backups', old.backups?.map(backup => backup.server + '/…').join('\n')),
        old.backups && keeps, '.full'),
      old.backups && checkbox('dropBackups', 'Remove the backups'),
      field('HTTP headers, one per line', lines('headers', 'User-Agent: VLC'), !isNew && keeps, '.full'))),
  ];
}

// sourceInput returns the API's request body. It has only the fields that were edited.
function sourceInput(form) {
  const {path, headers, backups, dropBackups, ...body} = editedFields(form);
  const lines = (text = '') => text.split('\n').map(line => line.trim()).filter(Boolean);
  if (body.url) body.keep_credentials = true;
  else delete body.url;
  if (body.username === '') body.password ??= '';
  if (headers) body.headers = lines(headers);
  if (backups || dropBackups) body.backups = lines(backups).map(url => ({url}));
  return body;
}
