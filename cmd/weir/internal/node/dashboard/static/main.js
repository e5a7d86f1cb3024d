// The router and the refresh loop. A view is a function from the URL's parameters to {title, content, refresh, close}.
// Its refresh gets a promise of the API's node object, and may change its title.

import {AccessError, countStreams, get, onEvent} from './api.js';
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

// A hidden tab requests only the node, for its title.
const hiddenInterval = 30_000;

// A refresh costs the edge about 2 µs per stream, so both intervals double above this number of streams.
const manyStreams = 2000;

const error = document.getElementById('error');
let view, timer, lastRefresh = 0, lastEvent = 0, slowdown = 1;

// access is the state of the last request for the node: 'up', 'down', 'signed out' or 'error'. The badge, the title and
// the look of the view follow from it.
let access = 'up';
const accessTitles = {'down': 'Edge down', 'signed out': 'Signed out', 'error': 'Error'};

function route() {
  const [name, query] = location.hash.split('?');
  const current = views.has(name) ? name : '#/';
  view?.close?.();
  view = views.get(current)(new URLSearchParams(query));
  fill(document.getElementById('view'), view.content);
  for (const link of document.querySelectorAll('nav a')) link.ariaCurrent = link.hash === current ? 'page' : null;
  showTitle();
  refresh();
}

function schedule(delay) {
  clearTimeout(timer);
  timer = setTimeout(() => refresh(document.hidden), delay);
}

async function refresh(isHidden = false) {
  clearTimeout(timer);
  const started = lastRefresh = performance.now(), node = get('node');
  const [ofNode, ofView] = await Promise.allSettled([node.then(showNode), isHidden || view.refresh?.(node)]);
  if (started !== lastRefresh) return;
  if (ofNode.reason) showNoAccess(ofNode.reason);
  showError(ofNode.reason ?? ofView.reason);
  showTitle();
  schedule(isHidden ? hiddenInterval : slowdown * (lastEvent > started ? minInterval : pollInterval));
}

function showTitle() {
  document.title = `${access === 'up' ? view.title : accessTitles[access]} · Weir`;
}

function showError(failure) {
  error.hidden = !failure;
  update(error, failure && el('span.grow', failure.message, access !== 'up' && ' The page is not current.'),
    access === 'signed out' && el('button', {type: 'button', onclick: () => location.reload()}, 'Sign in'));
}

function setAccess(state) {
  access = state;
  document.body.classList.toggle('stale', access !== 'up');
}

function showNoAccess(failure) {
  setAccess(failure instanceof AccessError ? failure.state : 'error');
  update(document.getElementById('node'), badge(access === 'signed out' ? 'warn' : 'bad', access));
}

function showNode(node) {
  setAccess('up');
  slowdown = countStreams(node) > manyStreams ? 2 : 1;
  const unready = node.empty ? ['muted', 'empty'] : ['bad', 'not ready'];
  const [tone, state] = node.draining ? ['warn', 'draining'] : node.ready ? ['good', 'ready'] : unready;
  update(document.getElementById('node'), el('span.muted.truncate', node.name), badge(tone, state));
}

onEvent(() => {
  if (document.hidden) return;
  lastEvent = performance.now();
  schedule(lastRefresh + slowdown * minInterval - lastEvent);
});
addEventListener('refresh', () => refresh()); // see act in widgets.js
document.addEventListener('visibilitychange', () => schedule(0));
matchMedia('(prefers-color-scheme: dark)').onchange = () => refresh(); // redraws the charts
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
