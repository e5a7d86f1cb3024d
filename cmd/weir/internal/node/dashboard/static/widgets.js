// Parts that several views use.

import {el, fill, formatDuration} from './ui.js';

// update is like fill, but keeps the children that have not changed, and with them the focus and selected text.
export function update(node, ...children) {
  const next = [...fill(el('div'), children).childNodes], previous = [...node.childNodes];
  const hadFocus = node.contains(document.activeElement);
  previous.slice(next.length).forEach(child => child.remove());
  next.forEach((child, i) => {
    if (!previous[i]) node.append(child);
    else if (!previous[i].isEqualNode(child)) previous[i].replaceWith(child);
  });
  if (hadFocus && !node.contains(document.activeElement)) node.querySelector('a, button')?.focus();
}

// panel creates a box with a heading, and with controls beside it.
export const panel = (title, controls, ...content) =>
  el('section.panel.section', el('.row', el('h2', title), controls), content);

export const hiddenHeading = title => el('h1.visually-hidden', title);

// facts returns the children of a <dl class="facts">. It leaves out empty values.
export const facts = values => Object.entries(values)
  .filter(([, value]) => value || value === 0)
  .map(([name, value]) => [el('dt', name), el('dd', value)]);

// tile creates a box with one figure.
export const tile = (title, value, note) =>
  el('.panel.tile', el('h2', title), el('.value', value, note && [' ', el('small', note)]));

export const formatCount = count => count.toLocaleString('en');
export const formatPercent = ratio => `${Number((100 * ratio).toFixed(1))} %`;
export const formatAge = time => formatDuration((Date.now() - Date.parse(time)) / 1000);
export const formatTime = time => new Date(time).toLocaleString('sv'); // as in ISO 8601

// formatSince gives the date only for a time that is over 12 hours ago.
export const formatSince = time =>
  'since ' + formatTime(time).slice(Date.now() - Date.parse(time) < 12 * 3600e3 ? 11 : 0, 16);

// errorContext matches the prefixes of up to four words that wrap a cause, as in "dial tcp 10.0.0.1:80: connect: ".
const errorContext = /^(?:(?:\S*[^\s:] ){0,3}\S+: )+/;

// causeFirst moves the context of an error to its end, so that a truncated cell still shows the cause.
export function causeFirst(error) {
  const context = error?.match(errorContext)?.[0];
  return context ? `${error.slice(context.length)} (${context.slice(0, -2)})` : error;
}

// statusTones has the color of each status class.
export const statusTones = {'2xx': 'good', '3xx': 'muted', '4xx': 'warn', '5xx': 'bad'};

// statusCounts shows the figures of the status classes that occur in counts.
export const statusCounts = (counts = {}) => Object.entries(statusTones).filter(([name]) => counts[name])
  .map(([name, tone]) => [el(`span.status-count.${tone}`, `${name} `, el('b', formatCount(counts[name]))), ' ']);

// link returns the URL of a view.
export function link(view, params = {}) {
  const query = String(new URLSearchParams(Object.entries(params).filter(([, value]) => value)));
  return `#/${view}${query && '?' + query.replaceAll('%2F', '/')}`;
}

export const streamName = ({path, query}) => query ? `${path}?${query}` : path;
export const streamLink = ({path, query}) => el('a', {href: link('stream', {path, query})}, streamName({path, query}));

let toastTimer;

// toast reports the result of an action.
export function toast(tone, text) {
  const box = fill(document.getElementById('toast'), el(`p.notice.${tone}`, text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => fill(box), tone === 'bad' ? 15_000 : 5000);
}

// act runs an action once the operator has confirmed the question, if there is one, and then refreshes the view. done
// is the message for success, or a function that makes it from the result.
export async function act({question, run, done}) {
  if (question && !confirm(question)) return;
  try {
    const result = await run();
    toast('good', typeof done === 'function' ? done(result) : done);
  } catch (error) {
    toast('bad', error.message);
  }
  dispatchEvent(new Event('refresh'));
}

export const actionButton = (label, action) => el('button', {type: 'button', onclick: () => act(action)}, label);

// inlineForm creates a row of controls. onSubmit gets their values by name.
export function inlineForm(onSubmit, ...controls) {
  function onsubmit(event) {
    event.preventDefault();
    onSubmit(Object.fromEntries(new FormData(event.target)));
  }
  return el('form.row', {onsubmit}, controls);
}

// textInput creates an input whose label is also its placeholder.
export const textInput = (name, label, attributes) => el('input', {
  name, 'aria-label': label, placeholder: label, autocomplete: 'off', spellcheck: 'false', ...attributes,
});

// describeProxied summarizes a stream of the cache or of pass-through, whose media Weir does not parse.
export const describeProxied = s => ['cached', 'relayed'].includes(s.kind) &&
  `${s.kind}${s.kind === 'cached' ? ` (${formatPercent(s.cache_hit_ratio)} hits)` : ''}`;
