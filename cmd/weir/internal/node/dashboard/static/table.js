// Tables that update in place.
//
// A column has a title, and these fields. The first column names the row.
//
//   cell         returns the content for an item
//   kind         a CSS class: number, wide (takes the remaining width, and truncates), stacked (wraps) or actions
//   sort         the API's sort parameter for the first click on the heading
//   isUnlabeled  on a phone, the value needs no title before it

import {get} from './api.js';
import {el} from './ui.js';
import {formatCount, panel, update} from './widgets.js';

// table creates a panel with a table. show(items, total) sets its rows, which key tells apart.
export function table({title, columns, key, empty, controls, rowClass, onSort}) {
  const headings = columns.map(column => el('th', {scope: 'col', class: column.kind},
    column.sort ? el('button', {type: 'button', onclick: () => onSort(column.sort)}, column.title) : column.title));
  const body = el('tbody'), count = el('span.count'), nothing = el('p.empty', {hidden: true}, empty);
  const scroller = el('.scroller', {tabindex: 0, role: 'region', 'aria-label': `${title} table`, hidden: true},
    el('table', el('thead', el('tr', headings)), body));
  let rows = new Map();

  const newRow = () => el('tr', columns.map(({title, kind, isUnlabeled}, i) => i === 0
    ? el('th', {scope: 'row'})
    : el('td', {class: kind, 'data-label': !isUnlabeled && kind !== 'actions' && title})));

  function fillRow(row, item) {
    row.className = rowClass?.(item) ?? '';
    columns.forEach((column, i) => {
      const cell = row.cells[i], content = column.cell(item);
      update(cell, content === '' ? null : content);
      if (i === 0 || column.kind === 'wide') cell.title = cell.textContent;
    });
    return row;
  }

  function show(items, total = items.length) {
    const focused = document.activeElement, next = new Map();
    for (const item of items) next.set(key(item), fillRow(rows.get(key(item)) ?? newRow(), item));
    for (const [id, row] of rows) if (!next.has(id)) row.remove();
    rows = next;
    [...rows.values()].forEach((row, i) => body.rows[i] === row || body.insertBefore(row, body.rows[i] ?? null));
    if (focused !== document.activeElement) focused.focus({preventScroll: true}); // moving a row drops the focus
    update(count, formatCount(total));
    scroller.hidden = !items.length;
    nothing.hidden = items.length > 0;
  }

  // showOrder marks the heading that the rows are sorted by.
  function showOrder(sort) {
    const field = text => text?.replace('-', ''), direction = sort.startsWith('-') ? 'descending' : 'ascending';
    columns.forEach((column, i) => headings[i].ariaSort = field(column.sort) === field(sort) ? direction : null);
  }

  return {content: panel([title, ' ', count], controls, scroller, nothing), show, showOrder};
}

// listTable creates a table that pages through a list of the API. filter(params) changes the list's parameters.
// With isOptional, the table is hidden while the list is empty.
export function listTable({operation, params = {}, limit = 100, isOptional = false, ...options}) {
  const {content, show, showOrder} = table(options);
  content.hidden = isOptional;
  let cursors = [], nextCursor, latest; // cursors has one for each page after the first, up to the current one
  const range = el('span.muted');
  const previous = el('button', {type: 'button', onclick: () => turnTo(cursors.slice(0, -1))}, 'Previous');
  const next = el('button', {type: 'button', onclick: () => nextCursor && turnTo([...cursors, nextCursor])}, 'Next');
  const pager = content.appendChild(el('.row.pager', {hidden: true}, range, previous, next));

  async function refresh() {
    const request = latest = get(operation, {...params, limit, cursor: cursors.at(-1)}), page = await request;
    if (request !== latest) return;
    show(page.items, page.total);
    content.hidden = isOptional && !page.total;
    const skipped = cursors.length * limit;
    update(range, `${formatCount(skipped + 1)}–${formatCount(skipped + page.items.length)}`,
      ` of ${formatCount(page.total)}${page.truncated ? ' or more' : ''}`);
    nextCursor = page.next_cursor;
    previous.disabled = !cursors.length;
    next.disabled = !nextCursor;
    pager.hidden = previous.disabled && next.disabled;
  }

  function turnTo(newCursors) {
    cursors = newCursors;
    nextCursor = null;
    refresh().catch(() => dispatchEvent(new Event('refresh'))); // the main loop shows the error
  }

  function filter(changes) {
    Object.assign(params, changes);
    turnTo([]);
  }

  return {content, refresh, filter, showOrder};
}
