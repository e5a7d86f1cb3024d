// The router and the refresh loop. A view is a function from the URL's parameters to {title, content, refresh, close}.
// Its refresh gets a promise of the API's node object.

import {countStreams, get, onEvent} from './api.js';
import {badge, el, fill} from './ui.js';
import {update} from './widgets.js';
import {cacheView} from './cache.js';
import {clusterView} from './cluster.js';
import {edgeView} from './edge.js';
import {eventsView} from './events.js';
import {originsView} from './origins.js';
import {overview} from './overview.js';
import {pushesView, pushView} from './pushes.js';
import {sourceView} from './source.js';
import {streamView} from './stream.js';
import {viewersView} from './viewers.js';
import {vodView} from './vod.js';

const views = new Map(Object.entries({
  '#/': overview, '#/stream': streamView, '#/source': sourceView, '#/viewers': viewersView, '#/origins': originsView,
  '#/cache': cacheView, '#/cluster': clusterView, '#/events': eventsView, '#/edge': edgeView,
  '#/pushes': pushesView, '#/push': pushView, '#/vod': vodView,
}));

// Figures are polled. An event brings the next refresh forward, but a flood of events must not load the edge.
const pollInterval = 5000, minInterval = 2500;

// A refresh costs the edge about 2 µs per stream, so both intervals double above this number of streams.
const manyStreams = 2000;

const error = document.getElementById('error');
let view, timer, lastRefresh = 0, lastEvent = 0, slowdown = 1;

function route() {
  const [name, query] = location.hash.split('?');
  const current = views.has(name) ? name : '#/';
  view?.close?.();
  view = views.get(current)(new URLSearchParams(query));
  fill(document.getElementById('view'), view.content);
  for (const link of document.querySelectorAll('nav a')) link.ariaCurrent = link.hash === current ? 'page' : null;
  document.title = `${view.title} · Weir`;
  refresh();
}

function schedule(delay) {
  clearTimeout(timer);
  timer = setTimeout(() => document.hidden || refresh(), delay);
}

async function refresh() {
  clearTimeout(timer);
  const started = lastRefresh = performance.now(), node = get('node');
  const results = await Promise.allSettled([node.then(showNode), view.refresh?.(node)]);
  if (started !== lastRefresh) return;
  const failure = results.find(result => result.reason);
  error.hidden = !failure;
  update(error, failure?.reason.message);
  schedule(slowdown * (lastEvent > started ? minInterval : pollInterval));
}

function showNode(node) {
  slowdown = countStreams(node) > manyStreams ? 2 : 1;
  const unready = node.empty ? ['muted', 'empty'] : ['bad', 'not ready'];
  const [tone, state] = node.draining ? ['warn', 'draining'] : node.ready ? ['good', 'ready'] : unready;
  update(document.getElementById('node'), el('span.muted.truncate', node.name), badge(tone, state));
}

onEvent(() => {
  lastEvent = performance.now();
  schedule(lastRefresh + slowdown * minInterval - lastEvent);
});
addEventListener('refresh', refresh); // see act in widgets.js
document.addEventListener('visibilitychange', () => schedule(0));
matchMedia('(prefers-color-scheme: dark)').onchange = refresh; // redraws the charts
addEventListener('hashchange', () => {
  route();
  scrollTo(0, 0);
  document.querySelector('main').focus({preventScroll: true});
});
addEventListener('keydown', event => {
  const search = document.querySelector('input[type=search]');
  if (event.key === '/' && search && !event.target.matches('input, textarea, select')) {
    event.preventDefault();
    search.focus();
  }
});
route();
