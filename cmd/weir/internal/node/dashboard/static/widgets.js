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
export const countOf = (count, noun) => `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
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

// toast reports the result of an action. With controls, it stays until the operator dismisses it.
export function toast(tone, text, controls) {
  const box = document.getElementById('toast');
  const dismiss = el('button.quiet', {type: 'button', onclick: () => fill(box)}, 'Dismiss');
  fill(box, el(`p.notice.row.${tone}`, el('span', text), controls && [controls, dismiss]));
  clearTimeout(toastTimer);
  if (!controls) toastTimer = setTimeout(() => fill(box), tone === 'good' ? 5000 : 15_000);
}

// unfinished is the report on an action that has not had its full effect. The controls complete the job.
export const unfinished = (text, controls) => ({tone: 'warn', text, controls});

// act runs an action once the operator has confirmed the question, if there is one, and then refreshes the view. done
// is the message for success, or a function of the result that returns it or an unfinished report, and may be async.
export async function act({question, run, done}) {
  if (question && !confirm(question)) return;
  const {tone, text, controls} = await run()
    .then(result => reportOn(result, done), error => ({tone: 'bad', text: error.message}));
  toast(tone, text, controls);
  dispatchEvent(new Event('refresh'));
}

async function reportOn(result, done) {
  try {
    const report = typeof done === 'function' ? await done(result) : done;
    return typeof report === 'string' ? {tone: 'good', text: report} : report;
  } catch (error) {
    return unfinished(`The edge has accepted the request, but its effect is unknown: ${error.message}`);
  }
}

// isRepeatedClick is true for the second click of a double click, which must not repeat or undo the action.
const isRepeatedClick = event => event.detail > 1;

export const actionButton = (label, action) =>
  el('button', {type: 'button', onclick: event => isRepeatedClick(event) || act(action)}, label);

// inlineForm creates a row of controls. onSubmit gets their values by name, and is not called again until it is done.
export function inlineForm(onSubmit, ...controls) {
  let isBusy = false;
  async function onsubmit(event) {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    try {
      await onSubmit(Object.fromEntries(new FormData(event.target)));
    } finally {
      isBusy = false;
    }
  }
  const onclick = event => event.target.closest('button') && isRepeatedClick(event) && event.preventDefault();
  return el('form.row', {onsubmit, onclick}, controls);
}

// editedFields returns the values of the controls that differ from those that the form was created with. Saving only
// these keeps what another operator has changed meanwhile.
export function editedFields(form) {
  const edited = {};
  for (const control of form.querySelectorAll('[name]')) {
    if (control.type === 'checkbox') {
      if (control.checked !== control.defaultChecked) edited[control.name] = control.checked;
    } else if (control.value !== initialValue(control)) {
      edited[control.name] = control.type === 'password' ? control.value : control.value.trim();
    }
  }
  return edited;
}

const initialValue = control => control.defaultValue ?? (control.querySelector('[selected]') ?? control[0]).value;

// textInput creates an input whose label is also its placeholder.
export const textInput = (name, label, attributes) => el('input', {
  name, 'aria-label': label, placeholder: label, autocomplete: 'off', spellcheck: 'false', ...attributes,
});

// describeProxied summarizes a stream of the cache or of pass-through, whose media Weir does not parse.
export const describeProxied = s => ['cached', 'relayed'].includes(s.kind) &&
  `${s.kind}${s.kind === 'cached' ? ` (${formatPercent(s.cache_hit_ratio)} hits)` : ''}`;
