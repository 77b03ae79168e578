// What commits have done to the tables, and the statements that undo it. Each kind has a list of its own, so that none buries another.

import { view } from './api.js'
import { h } from './dom.js'
import { count, moment } from './format.js'
import { Grid, numbers } from './grid.js'
import { address, badge, card, Filter, heading } from './parts.js'
import { literal, quoted } from './quoting.js'
import { openInEditor } from './sql.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */
/** @typedef {import('./parts.js').Page} Page */

/** @type {Record<string, import('./parts.js').Tone>} */
const TONES = { drop: 'bad', 'drop database': 'bad', truncate: 'warning', create: 'good', alter: 'busy' }

/** @type {Column} */
const TIME = { title: 'Time', by: 'time', cell: (row) => moment(row.time) }
/** @type {Column} */
const EVENT = { title: 'Event', by: 'event', cell: (row) => badge(row.event, TONES[row.event ?? ''] ?? 'plain') }
/** @type {Column} */
const TABLE = {
  title: 'Table',
  by: 'name',
  kind: 'wide',
  cell: (row) => h('a', { href: address('history', row.relid) }, row.name),
}
/** @type {Column} */
const UNDO = {
  title: 'Undo',
  cell: (row) => row.event !== 'create' && h('button', { class: 'small', onclick: () => openInEditor(undo(row)) }, 'Show SQL'),
}
const POSITION = numbers('Log position', 'lsn')
const ROWS = [numbers('Inserted', 'inserted'), numbers('Deleted', 'deleted')]
const COMMITS = [TABLE, TIME, EVENT, ...ROWS, POSITION, UNDO]

/** @type {{kind: string, title: string, columns: Column[]}[]} the lists, by the kinds of the server's query */
const LISTS = [
  { kind: 'drop', title: 'Drops and truncations', columns: COMMITS },
  { kind: 'database', title: 'Dropped databases', columns: [{ title: 'Database', by: 'name', kind: 'wide' }, TIME, POSITION, UNDO] },
  { kind: 'large', title: 'Loads and large changes', columns: COMMITS },
  { kind: 'definition', title: 'Created and altered tables', columns: COMMITS },
  {
    kind: 'small',
    title: 'Recent small writes',
    columns: [TABLE, { ...TIME, title: 'Last' }, numbers('Commits', 'commits'), ...ROWS, POSITION],
  },
]

/**
 * The statement that brings back what was there before an event.
 * @param {Row} row
 */
function undo({ lsn, event, datname, schemaname, tablename }) {
  const before = literal(`lsn ${Number(lsn) - 1}`)
  const source = `${quoted(schemaname)}.${quoted(tablename)}`
  if (event === 'drop database') return `REWIND DATABASE ${quoted(datname)} TO ${before}`
  if (event === 'drop') return `UNDROP TABLE ${source}`
  return `CREATE TABLE ${quoted(schemaname)}.${quoted(`${tablename}_before`)} CLONE ${source} AS OF ${before}`
}

/**
 * @param {Row} row
 * @returns {Row}
 */
function named(row) {
  return { ...row, name: row.tablename === null ? row.datname : `${row.schemaname}.${row.tablename}` }
}

/** @param {string} text */
function footnote(text) {
  return h('p', { class: 'footnote' }, text)
}

/** @param {Row[]} rows one list, as the server has sent it */
function drawRest(rows) {
  const total = Number(rows[0]?.total)
  return total > rows.length && footnote(`Only the newest ${count(rows.length)} of ${count(total)} are loaded. quire_history has the rest.`)
}

/** The leader reads the archive for the history, so the page asks again only when told to. */
function drawReload() {
  return h('button', { onclick: () => dispatchEvent(new HashChangeEvent('hashchange')) }, 'Reload')
}

/** @returns {Page} */
function overview() {
  const grids = LISTS.map(() => new Grid({ key: ['lsn', 'relid'], sortBy: 'lsn', descending: true, rowsAtFirst: 8 }))
  const filter = new Filter('Filter by name', ['name'])

  async function load() {
    const events = (await view('history')).map(named)
    return () => [
      heading('History', 'What has happened to the tables of this database. A large change has 1,000 rows.', filter.draw(), drawReload()),
      ...LISTS.map(({ kind, title, columns }, index) => {
        const rows = events.filter((row) => row.kind === kind)
        const none = footnote(rows.length > 0 ? 'None matches the filter.' : 'None that this role may see.')
        return card(title, grids[index].draw(columns, filter.apply(rows), none), drawRest(rows))
      }),
    ]
  }

  return { load }
}

/**
 * @param {string} relid
 * @returns {Page}
 */
function detail(relid) {
  const grid = new Grid({ key: ['lsn'], sortBy: 'lsn', descending: true, rowsAtFirst: 25 })

  async function load() {
    const rows = (await view('table_history', Number(relid))).map(named)
    const title = rows.length > 0 ? `History of ${rows[0].name}` : 'History'
    return () => [
      heading(title, h('a', { href: address('history') }, '← All of the history'), drawReload()),
      card('Commits', grid.draw([TIME, EVENT, ...ROWS, POSITION, UNDO], rows, footnote('None that this role may see.')), drawRest(rows)),
    ]
  }

  return { load }
}

/** @param {string[]} parts */
export function history([relid]) {
  return relid ? detail(relid) : overview()
}
