// The view of this edge: draining, the log level, and the configuration.

import {get, request} from './api.js';
import {table} from './table.js';
import {badge, el, formatDuration} from './ui.js';
import {act, actionButton, facts, hiddenHeading, panel, textInput, update} from './widgets.js';

const patchNode = body => request('PATCH', 'node', {body});

const drainButton = ({draining}) => actionButton(draining ? 'Resume this edge' : 'Drain this edge', {
  question: !draining && 'Fail the readiness check, so that load balancers send no new viewers?',
  run: () => patchNode({draining: !draining}),
  done: draining ? 'This edge is no longer draining.' : 'This edge is draining.',
});

const links = {
  'OpenAPI document': 'api/v1/openapi.json', 'Metrics': 'metrics', 'Readiness': 'readyz?verbose',
  'status.json': 'status.json', 'Profiles': 'debug/pprof/',
};

export function edgeView() {
  const details = el('dl.facts.body'), drain = el('span');
  const setLevel = () => act({run: () => patchNode({log_level: level.value}), done: `Log level: ${level.value}.`});
  const level = el('select', {onchange: setLevel}, ['debug', 'info', 'warn', 'error'].map(name => el('option', name)));
  const search = textInput('q', 'Search', {type: 'search', oninput: showSettings});
  const configuration = table({
    title: 'Settings', key: setting => setting.name, empty: 'No settings match.',
    controls: [search, actionButton('Reload', {run: reload, done: describeReload})],
    columns: [
      {title: 'Name', cell: s => [s.name, s.needs_restart && [' ', badge('warn', 'needs a restart')]]},
      {title: 'Set by', cell: s => s.source ?? 'default'},
      {title: 'Value', kind: 'wide', isUnlabeled: true, cell: s => el('code', s.value)},
    ],
  });
  let settings; // fetched only once, since they may list thousands of sources

  function describeReload({changed = [], need_restart: pending, warnings = []}) {
    const list = names => names.join(', ');
    return `Reloaded. Changed: ${list(changed) || 'nothing'}.` + (pending ? ` Needs a restart: ${list(pending)}.` : '') +
      warnings.map(text => ` ${text}.`).join('');
  }

  function reload() {
    return request('POST', 'config/reload').finally(() => settings = null);
  }

  // showSettings lists the defaults only in a search.
  function showSettings() {
    const text = search.value.trim();
    configuration.show((settings ?? []).filter(s => text ? s.name.includes(text) : s.source || s.needs_restart));
  }

  async function refresh(nodePromise) {
    const node = await nodePromise;
    update(details, facts({
      Name: node.name, Version: node.version, Uptime: formatDuration(node.uptime_s),
      Links: el('.row', Object.entries(links).map(([label, href]) => el('a.button', {href}, label))),
    }));
    update(drain, drainButton(node));
    if (document.activeElement !== level) level.value = node.log_level;
    settings ??= (await get('config')).settings;
    showSettings();
  }

  return {
    title: 'Edge',
    content: [
      hiddenHeading('Edge'), panel('This edge', [el('label.row', 'Log level', level), drain], details),
      configuration.content,
    ],
    refresh,
  };
}
