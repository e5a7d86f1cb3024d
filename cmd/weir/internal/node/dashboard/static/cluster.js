// The view of the cluster: each node's load, and which node pulls which stream.

import {get} from './api.js';
import {table} from './table.js';
import {badge, el, formatBitrate, formatBytes, naturalOrder} from './ui.js';
import {formatAge, formatCount, formatPercent, hiddenHeading, textInput, update} from './widgets.js';

const tones = {alive: 'good', draining: 'warn', left: 'muted'};
const stateOf = node => node.lost ? 'lost' : node.state;
const maxPullRows = 200;
const maxListedPulls = 1000; // of one edge, by the API

const load = (title, field, format) =>
  ({title, kind: 'number', cell: ({load}) => load && field in load && format(load[field])});

// byStream returns a row for each stream: the edges at which it enters the cluster, those that relay it, and those
// that package it. A packager's own report is preferred, since those of other edges can lag.
function byStream(nodes) {
  const rows = new Map();
  for (const node of nodes) {
    for (const {stream, peer, input, packager, spares} of node.pulls ?? []) {
      if (!rows.has(stream)) rows.set(stream, {stream, direct: [], relayed: []});
      const row = rows.get(stream);
      if (peer) row.relayed.push(`${node.name} (from ${peer})`);
      else row.direct.push(`${node.name} (${input ?? 'from the origin'})`);
      if (packager === node.name || !row.packager) Object.assign(row, {packager, spares});
    }
  }
  return [...rows.values()].sort((a, b) => naturalOrder(a.stream, b.stream));
}

export function clusterView() {
  let cluster = {nodes: []};
  const nodes = table({
    title: 'Nodes', key: node => node.name + node.started,
    empty: 'This edge is not in a cluster. Set -cluster.listen and -cluster.join to form one.',
    rowClass: node => stateOf(node) in tones ? '' : 'failed',
    columns: [
      {title: 'Node', cell: node => [node.name, node.name === cluster.name && el('span.muted', ' this edge')]},
      {title: 'State', isUnlabeled: true, cell: node => badge(tones[stateOf(node)] ?? 'bad', stateOf(node))},
      {title: 'Role', isUnlabeled: true, cell: node => node.role},
      load('Viewers', 'viewers', formatCount),
      load('Egress', 'out_bits_per_second', formatBitrate),
      load('Live streams', 'live_streams', formatCount),
      load('CPU', 'cpu_cores', formatPercent),
      load('Memory', 'memory_bytes', formatBytes),
      {title: 'Uptime', kind: 'number', cell: node => node.state === 'alive' && formatAge(node.started)},
      {title: 'Gossip', cell: node => node.address},
      {title: 'Listeners', kind: 'wide', cell: node => node.services?.join(', ')},
    ],
  });
  const total = nodes.content.appendChild(el('.row.pager.muted', {hidden: true}));
  const search = textInput('q', 'Search pulls', {type: 'search', oninput: show});
  const pulls = table({
    title: 'Pulls', key: row => row.stream, empty: 'No pulls.', controls: search,
    columns: [
      {title: 'Stream', cell: row => row.stream},
      {title: 'Received by', cell: row => row.direct.join(', ')},
      {title: 'Packager', cell: row => row.packager},
      {title: 'Spares', cell: row => row.packager && (row.spares?.join(', ') ?? 'none')},
      {title: 'Relayed by', kind: 'wide', cell: row => row.relayed.join(', ')},
    ],
  });
  const note = pulls.content.appendChild(el('.row.pager.muted'));

  function show() {
    nodes.show(cluster.nodes);
    update(total, `Viewers in the cluster: ${formatCount(cluster.viewers)}`);
    total.hidden = !cluster.enabled;
    const text = search.value.trim().toLowerCase();
    const rows = byStream(cluster.nodes).filter(row => Object.values(row).join().toLowerCase().includes(text));
    pulls.show(rows.slice(0, maxPullRows), rows.length);
    pulls.content.hidden = !cluster.enabled;
    const partial = cluster.nodes.filter(node => node.pulls?.length >= maxListedPulls);
    update(note, rows.length > maxPullRows && `Showing the first ${maxPullRows}. `,
      partial.length > 0 && `Only some pulls are listed for ${partial.map(node => node.name).join(', ')}.`);
    note.hidden = !note.hasChildNodes();
  }

  async function refresh() {
    cluster = await get('cluster');
    show();
  }
  pulls.content.hidden = true;
  return {title: 'Cluster', content: [hiddenHeading('Cluster'), nodes.content, pulls.content], refresh};
}
