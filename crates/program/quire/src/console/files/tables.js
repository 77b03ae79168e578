// Tables with their sizes and columns, and how far back they can be restored.

import { view } from './api.js'
import { h } from './dom.js'
import { bytes, count, counted, moment, sum, UNKNOWN } from './format.js'
import { Grid, numbers, table } from './grid.js'
import { address, card, empty, Filter, heading, meter, tiles } from './parts.js'
import { quoted } from './quoting.js'
import { openInEditor } from './sql.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */
/** @typedef {import('./parts.js').Page} Page */

const REFRESH_MS = 10_000

/** @type {Column[]} */
const HOLDS = [
  { title: 'Kind', by: 'kind' },
  { title: 'Holder', by: 'holder', cell: (row) => row.node ?? row.holder },
  { title: 'Since', by: 'since', cell: (row) => moment(row.since) },
  numbers('Log position', 'lsn'),
  numbers('Keeps', 'bytes', bytes),
]

/** @param {Row[]} holds */
function restorable(holds) {
  const history = holds.find((hold) => hold.kind === 'history')
  const label = 'Can be restored back to'
  if (!history) return { label, value: UNKNOWN, note: 'shown to members of pg_read_all_stats' }
  return { label, value: history.lsn === '0' ? 'its beginning' : moment(history.since), note: `history of ${history.holder}` }
}

/** @returns {Page} */
function list() {
  const grid = new Grid({ key: ['relid'], sortBy: 'bytes', descending: true })
  const holdGrid = new Grid({ key: ['kind', 'holder'], sortBy: 'kind' })
  const filter = new Filter('Filter tables', ['schemaname', 'tablename'])

  async function load() {
    const [rows, holds] = await Promise.all([view('tables'), view('holds')])
    const totalBytes = sum(rows, 'bytes')
    /** @type {Column[]} */
    const columns = [
      { title: 'Table', by: 'tablename', kind: 'wide', cell: (row) => h('a', { href: address('tables', row.relid) }, row.tablename) },
      { title: 'Schema', by: 'schemaname' },
      numbers('Rows', 'rows'),
      { ...numbers('Size', 'bytes'), cell: (row) => meter(bytes(row.bytes), Number(row.bytes) / totalBytes) },
      numbers('Segments', 'segments'),
      numbers('Unsealed rows', 'unsealed_rows'),
      numbers('Deleted rows', 'deleted_rows'),
    ]
    const none = () => empty('No tables', 'This role sees none. Create one under ', h('a', { href: address('sql') }, 'SQL'), '.')
    return () => [
      heading('Tables', 'What the database holds.', filter.draw()),
      tiles(
        { label: 'Tables', value: count(rows.length), note: `in ${counted(new Set(rows.map((row) => row.schemaname)).size, 'schema')}` },
        { label: 'Rows', value: count(sum(rows, 'rows')), note: `${count(sum(rows, 'unsealed_rows'))} not yet in a segment` },
        { label: 'Size', value: bytes(totalBytes), note: `in ${counted(sum(rows, 'segments'), 'segment')}` },
        restorable(holds),
      ),
      card('All tables', grid.draw(columns, filter.apply(rows), filter.empty(none()))),
      holds.length > 0 && card('Who keeps earlier points', holdGrid.draw(HOLDS, holds, null)),
    ]
  }

  return { load, refreshMs: REFRESH_MS }
}

/** @param {Row[]} columns */
function drawColumns(columns) {
  const rows = columns.map(({ name, type, not_null: notNull }) =>
    h('tr', {}, h('td', {}, h('b', {}, name)), h('td', {}, h('code', {}, type)), h('td', {}, notNull === 't' ? 'not null' : h('span', { class: 'faint' }, 'allowed'))),
  )
  return table(['Name', 'Type', 'Nulls'].map((title) => h('th', { scope: 'col' }, title)), rows)
}

/**
 * @param {Row[]} definitions constraints or indexes
 * @param {string} none what to say if there are none
 */
function drawDefinitions(definitions, none) {
  if (definitions.length === 0) return h('p', { class: 'footnote' }, none)
  const rows = definitions.map(({ name, definition }) =>
    h('tr', {}, h('td', {}, h('b', {}, name)), h('td', { class: 'wide definition' }, h('code', {}, definition))),
  )
  return table(['Name', 'Definition'].map((title) => h('th', { scope: 'col' }, title)), rows)
}

/**
 * @param {string} relid
 * @returns {Page}
 */
function detail(relid) {
  async function load() {
    const row = (await view('tables')).find((one) => one.relid === relid)
    const back = () => h('a', { href: address('tables') }, '← All tables')
    if (!row) return () => [heading('Table', back()), card('Columns', empty('No such table', 'It was dropped, or this role may not see it.'))]
    const [columns, keys, indexes] = await Promise.all(['columns', 'constraints', 'indexes'].map((name) => view(name, Number(relid))))
    const select = `SELECT * FROM ${quoted(row.schemaname)}.${quoted(row.tablename)} LIMIT 100`
    return () => [
      heading(`${row.schemaname}.${row.tablename}`, back(), h('button', { onclick: () => openInEditor(select) }, 'Open in editor')),
      tiles(
        { label: 'Rows', value: count(row.rows), note: `of ${counted(columns.length, 'column')}` },
        { label: 'Size', value: bytes(row.bytes), note: `in ${counted(Number(row.segments), 'segment')}` },
        { label: 'Unsealed rows', value: count(row.unsealed_rows), note: 'not yet in a segment' },
        { label: 'Deleted rows', value: count(row.deleted_rows), note: 'still in segments' },
      ),
      card('Columns', drawColumns(columns)),
      card('Keys and constraints', drawDefinitions(keys, 'The table has no key and no constraint.')),
      card('Indexes', drawDefinitions(indexes, 'The table has no index.')),
    ]
  }

  return { load, refreshMs: REFRESH_MS }
}

/** @param {string[]} parts */
export function tables([relid]) {
  return relid ? detail(relid) : list()
}
