// DOM helpers and formats for all pages. Strings always become text nodes, so names from outside cannot be markup.

// el creates an element: el('a.button.primary', {href, onclick}, 'Play'). The attributes are optional. A function
// becomes an event listener. Attributes and children that are false, null or undefined are left out.
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const node = document.createElement(tag || 'div');
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') node.addEventListener(name.slice('on'.length), value);
    else if (isPresent(value)) node.setAttribute(name, value === true ? '' : value);
  }
  if (classes.length) node.classList.add(...classes);
  return fill(node, children);
}

// fill replaces the children of node with nodes, strings, and arrays of them.
export function fill(node, ...children) {
  node.replaceChildren(...children.flat(Infinity).filter(isPresent));
  return node;
}

const isPresent = value => value !== false && value !== null && value !== undefined;

// Outlines on a grid of 24 by 24.
const icons = {
  back: 'M19 12H5m6-7-7 7 7 7',
  camera: 'M3 8h4l2-3h6l2 3h4v11H3zM12 10a3 3 0 1 0 0 6 3 3 0 0 0 0-6',
  check: 'm5 13 4 4L19 7',
  close: 'M6 6l12 12M18 6 6 18',
  copy: 'M9 9h11v11H9zM5 15H4V4h11v1',
  download: 'M12 4v11m-5-5 5 5 5-5M5 20h14',
  folder: 'M3 5h6l2 3h10v11H3z',
  fullscreen: 'M4 9V4h5m6 0h5v5m0 6v5h-5m-6 0H4v-5',
  grid: 'M4 4h6v6H4zm10 0h6v6h-6zM4 14h6v6H4zm10 0h6v6h-6z',
  language: 'M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18c-5 5-5 13 0 18 5-5 5-13 0-18M3 12h18',
  muted: 'M3 9h4l5-4v14l-5-4H3zm13 0 6 6m0-6-6 6',
  next: 'M5 12h14m-6-7 7 7-7 7',
  pause: 'M8 5v14M16 5v14',
  pip: 'M9 19H3V5h18v5m-8 4h8v6h-8z',
  play: 'M7 4v16l13-8z',
  plus: 'M12 5v14M5 12h14',
  radio: 'M9 18V6l11-2v12M9 18a3 3 0 1 1-6 0 3 3 0 0 1 6 0m11-2a3 3 0 1 1-6 0 3 3 0 0 1 6 0',
  scissors: 'M20 5 8.5 15.5M20 19 8.5 8.5M6 4a3 3 0 1 0 0 6 3 3 0 0 0 0-6m0 10a3 3 0 1 0 0 6 3 3 0 0 0 0-6',
  sliders: 'M4 7h9m4 0h3M4 17h3m4 0h9M15 5a2 2 0 1 0 0 4 2 2 0 0 0 0-4M9 15a2 2 0 1 0 0 4 2 2 0 0 0 0-4',
  stats: 'M5 20v-8m7 8V4m7 16V9',
  subtitles: 'M3 5h18v14H3zm4 7h2m4 0h4M7 15.5h6m4 0v.01',
  video: 'M3 6h13v12H3zm13 5 5-3v8l-5-3',
  volume: 'M3 9h4l5-4v14l-5-4H3zm13 0a4 4 0 0 1 0 6m3-9a8 8 0 0 1 0 12',
  warning: 'M12 3 2 20h20zm0 7v4m0 3v.01',
};

// icon creates a decorative icon. A button without text also needs an aria-label.
export function icon(name) {
  const create = tag => document.createElementNS('http://www.w3.org/2000/svg', tag);
  const svg = create('svg');
  svg.setAttribute('class', 'icon');
  svg.setAttribute('viewBox', '0 0 24 24');
  svg.setAttribute('aria-hidden', 'true');
  svg.appendChild(create('path')).setAttribute('d', icons[name]);
  return svg;
}

// badge creates a label whose tone is good, warn, bad or muted.
export const badge = (tone, text) => el(`span.badge.${tone}`, text);

const stateTones = {live: 'good', vod: 'good', connecting: 'warn', failed: 'bad', idle: 'muted'};

// stateBadge shows the state of a stream, or the reason why it failed.
export const stateBadge = ({state, reason}) => badge(stateTones[state], (reason || state).replaceAll('_', ' '));

// copyButton creates a button that copies text to the clipboard.
export function copyButton(text, label) {
  const button = el('button.quiet', {type: 'button', 'aria-label': label, title: label, onclick: copy}, icon('copy'));
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
    } catch { // plain HTTP has no Clipboard API, and a frame in another site may not use it
      const field = el('textarea.visually-hidden', text);
      button.after(field);
      field.select();
      document.execCommand('copy');
      field.remove();
      button.focus();
    }
    fill(button, icon('check'));
    setTimeout(() => fill(button, icon('copy')), 1500);
  }
  return button;
}

// naturalOrder compares names so that aisle-2 comes before aisle-10.
export const naturalOrder = new Intl.Collator('en', {numeric: true}).compare;

function scale(value, base, units) {
  let i = 0;
  for (; value >= 999.5 && i < units.length - 1; i++) value /= base;
  return `${Number(value.toPrecision(3))} ${units[i]}`;
}

export const formatBitrate = bitsPerSecond => scale(bitsPerSecond, 1000, ['bit/s', 'kbit/s', 'Mbit/s', 'Gbit/s']);
export const formatBytes = bytes => scale(bytes, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB']);

// formatDuration gives the two largest units, such as "3 h 5 min".
export function formatDuration(seconds) {
  const s = Math.max(0, Math.floor(seconds)), min = Math.floor(s / 60), h = Math.floor(min / 60);
  if (h >= 24) return `${Math.floor(h / 24)} d ${h % 24} h`;
  if (h) return `${h} h ${min % 60} min`;
  return min ? `${min} min ${s % 60} s` : `${s} s`;
}
