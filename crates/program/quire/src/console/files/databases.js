// The databases of the cluster: their size, usage, limits and expiry, and the buttons that branch or rewind one.

import { call, currentLogin, problemOf, readView, view } from './api.js'
import { ask } from './dialog.js'
import { h, redraw } from './dom.js'
import { bytes, count, counted, duration, moment, sum, UNKNOWN } from './format.js'
import { Grid, numbers } from './grid.js'
import { alert, badge, card, choice, empty, Filter, heading, meter, stacked, tiles } from './parts.js'
import { literal, quoted } from './quoting.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./dom.js').Child} Child */

/** The views walk the tables of all databases. */
const REFRESH_MS = 10_000
/** A database that expires within this time is marked. */
const SOON_MS = 86_400_000
/** The share of its size limit from which a database is marked. */
const NEARLY_FULL = 0.9

const POINTS = '-10 min, lsn 48213, or 2027-01-31 10:00+00'

/** @typedef {'all' | 'branches' | 'expiring' | 'full'} Scope */

/** @type {[Scope, string][]} */
const SCOPE_NAMES = [['all', 'All'], ['branches', 'Branches'], ['expiring', 'Expiring'], ['full', 'Nearly full']]

/** @type {Record<Scope, (row: Row) => boolean>} */
const SCOPES = {
  all: () => true,
  branches: (row) => row.branched_from !== null,
  expiring: (row) => row.expires_at !== null,
  full: (row) => fullness(row) >= NEARLY_FULL,
}

/**
 * The share of its size limit that a database takes; 0 without a limit.
 * @param {Row} row
 */
function fullness(row) {
  return row.size_limit === null ? 0 : Number(row.bytes) / Number(row.size_limit)
}

/** @param {Row} row */
function expiresSoon(row) {
  return row.expires_in_ms !== null && Number(row.expires_in_ms) < SOON_MS
}

/** @param {Row} row */
function drawName(row) {
  const name = h('span', {}, h('b', {}, row.datname), row.is_template === 't' && [' ', badge('template', 'plain')])
  return stacked(name, row.branched_from && `from ${row.branched_from}, at LSN ${row.branched_at_lsn}`)
}

/** @param {Row} row */
function drawSize(row) {
  const shared = Number(row.shared_bytes) > 0 ? `, ${bytes(row.shared_bytes)} shared` : ''
  return stacked(bytes(row.bytes), `${counted(Number(row.tables), 'table')}${shared}`)
}

/** @param {Row} row */
function drawLimits(row) {
  const share = fullness(row)
  const tone = share >= 1 ? 'bad' : share >= NEARLY_FULL && 'warning'
  const size = row.size_limit && h('span', { class: tone }, meter(`size ${bytes(row.size_limit)}`, share))
  const memory = row.memory_limit && `memory ${bytes(row.memory_limit)}`
  const time = row.time_limit_ms && `time ${duration(row.time_limit_ms)}`
  const others = [memory, time].filter(Boolean).join(', ')
  return size ? stacked(size, others) : others || UNKNOWN
}

/** @param {Row} row */
function drawExpiry(row) {
  if (row.expires_at === null) return UNKNOWN
  const left = Number(row.expires_in_ms) > 0 ? `in ${duration(row.expires_in_ms)}` : 'overdue'
  return stacked(h('span', { class: expiresSoon(row) && 'warning', title: row.expires_at }, left), moment(row.expires_at))
}

/** @param {Row[]} rows */
function drawSummary(rows) {
  const used = rows.filter((row) => row.statements)
  const full = rows.filter(SCOPES.full).length
  const limited = rows.filter((row) => row.size_limit !== null).length
  return tiles(
    { label: 'Databases', value: count(rows.length), note: counted(rows.filter(SCOPES.branches).length, 'branch', 'branches') },
    { label: 'Size', value: bytes(sum(rows, 'bytes')), note: `${bytes(sum(rows, 'shared_bytes'))} of it shared` },
    {
      label: 'Statements in 24 h',
      value: used.length > 0 ? count(sum(used, 'statements')) : UNKNOWN,
      note: used.length > 0 ? `in ${counted(used.length, 'database')}` : 'none yet, or this role lacks pg_read_all_stats',
    },
    { label: 'Nearly full', value: count(full), note: `of ${count(limited)} with a size limit`, tone: full > 0 ? 'warning' : undefined },
    { label: 'Expiring', value: count(rows.filter(SCOPES.expiring).length), note: `${count(rows.filter(expiresSoon).length)} within 24 h` },
  )
}

/**
 * Asks about a statement that depends on some fields, and shows it while they are typed. Resolves to the text that was agreed to.
 * @param {Omit<Parameters<typeof ask>[0], 'content' | 'no'>} question
 * @param {{label: string, placeholder?: string, required?: boolean}[]} fields
 * @param {(values: string[]) => string} write
 */
async function askForStatement(question, fields, write) {
  const shown = h('pre', { class: 'statement' })
  function oninput() {
    shown.textContent = write(inputs.map((input) => input.value.trim()))
  }
  const typing = { oninput, autocapitalize: 'off', autocomplete: 'off', spellcheck: 'false' }
  const inputs = fields.map(({ placeholder, required }) => h('input', { placeholder, required, pattern: '.*\\S.*', ...typing }))
  oninput()
  const labels = fields.map(({ label }, index) => h('label', {}, label, inputs[index]))
  return (await ask({ ...question, content: [...labels, shown], no: 'Cancel' })) ? shown.textContent : null
}

/** @param {Row} row */
function askToBranch({ datname }) {
  const consequence = 'The branch is an independent copy that shares the source’s segments. It has the source’s limits, and no expiry.'
  return askForStatement(
    { question: `Branch ${datname}?`, consequence, yes: 'Create branch', tone: 'primary' },
    [{ label: 'Name', required: true }, { label: 'As of (empty is now)', placeholder: POINTS }],
    ([name, point]) => `CREATE DATABASE ${quoted(name)} TEMPLATE ${quoted(datname)}${point && ` AS OF ${literal(point)}`}`,
  )
}

/** @param {Row} row */
function askToRewind({ datname }) {
  const isOpen = datname === currentLogin()?.database
  const consequence = isOpen
    ? 'A session cannot rewind its own database. Log in to another one, such as postgres.'
    : 'All that the database holds is replaced by its state at that point. Later writes stay only in the history. Stop its clients first.'
  return askForStatement(
    { question: `Rewind ${datname}?`, consequence, yes: isOpen ? null : 'Rewind database', tone: 'danger' },
    isOpen ? [] : [{ label: 'To', placeholder: POINTS, required: true }],
    ([point = '-10 min']) => `REWIND DATABASE ${quoted(datname)} TO ${literal(point)}`,
  )
}

/** @returns {import('./parts.js').Page} */
export function databases() {
  const grid = new Grid({ key: ['datid'], sortBy: 'datname', rowsAtFirst: 50 })
  const filter = new Filter('Filter databases', ['datname', 'owner', 'branched_from'])
  /** @type {Scope} */
  let scope = 'all'
  /** @type {{number: number, rows: Row[], isCut: boolean, usageProblem: import('./api.js').Problem | null}} */
  let shown = { number: 0, rows: [], isCut: false, usageProblem: null }
  /** Counts the reads, because the one after a statement may overtake a refresh. */
  let reads = 0
  /** @type {() => Child} what came of the last statement */
  let drawOutcome = () => null

  async function read() {
    const number = ++reads
    /** @type {import('./api.js').Problem | null} */
    let usageProblem = null
    // Usage is in a table, which may be unreadable while the object store is down.
    const metered = view('usage').catch((error) => {
      usageProblem = problemOf(error)
      return /** @type {Row[]} */ ([])
    })
    const [{ rows, isCut }, usage] = await Promise.all([readView('databases'), metered])
    const usageById = new Map(usage.map((row) => [row.datid, row]))
    if (number > shown.number) shown = { number, rows: rows.map((row) => ({ ...usageById.get(row.datid), ...row })), isCut, usageProblem }
  }

  /** @param {string | null} sql */
  async function run(sql) {
    if (!sql) return
    /** @type {(...lines: string[]) => Child} */
    const notice = (...lines) => h('div', { class: 'notice', role: 'status' }, h('pre', {}, sql), lines.map((line) => h('p', {}, line)))
    drawOutcome = () => notice('Running…')
    redraw()
    scrollTo(0, 0)
    try {
      /** @type {{notices: string[], error: import('./api.js').Problem | null}} */
      const { notices, error } = await call('sql', { sql })
      drawOutcome = () => (error ? alert(error, h('pre', {}, sql)) : notice('Done.', ...notices))
    } catch (error) {
      const problem = problemOf(error)
      drawOutcome = () => alert(problem.code ? problem : { ...problem, hint: 'The statement may have committed.' }, h('pre', {}, sql))
    }
    redraw()
    // If this read fails, so does the next refresh, which says why.
    await read().then(redraw, () => {})
  }

  /** @param {Row} row */
  function drawActions(row) {
    const branch = h('button', { class: 'small', onclick: () => askToBranch(row).then(run) }, 'Branch')
    const rewind = row.is_template !== 't' && h('button', { class: 'small', onclick: () => askToRewind(row).then(run) }, 'Rewind')
    return h('div', { class: 'actions start' }, branch, rewind)
  }

  /** @type {import('./grid.js').Column[]} */
  const columns = [
    { title: 'Database', by: 'datname', kind: 'wide', cell: drawName },
    { title: 'Owner', by: 'owner' },
    { ...numbers('Size', 'bytes'), cell: drawSize },
    numbers('Statements', 'statements'),
    numbers('Time', 'statement_ms', duration),
    numbers('Read', 'bytes_read', bytes),
    numbers('Written', 'bytes_written', bytes),
    { title: 'Limits', by: 'size_limit', cell: drawLimits },
    { title: 'Expires', by: 'expires_at', cell: drawExpiry },
    { title: '', cell: drawActions },
  ]

  function draw() {
    const { rows, isCut, usageProblem } = shown
    const scopes = choice('Databases', SCOPE_NAMES, scope, (chosen) => (scope = chosen))
    const outcome = drawOutcome()
    const cut = `Only ${counted(rows.length, 'database')} fit into this page. The view quire_databases has all.`
    return [
      heading('Databases', 'The databases that this role may connect to, with their usage in the last 24 hours.', filter.draw(), scopes),
      drawSummary(rows),
      outcome && h('div', { 'data-key': 'outcome' }, outcome),
      isCut && h('p', { class: 'notice warning', 'data-key': 'cut' }, cut),
      usageProblem && card('Usage', alert(usageProblem)),
      card('Databases and branches', grid.draw(columns, filter.apply(rows.filter(SCOPES[scope])), filter.empty(empty('No such database')))),
    ]
  }

  return { load: () => read().then(() => draw), refreshMs: REFRESH_MS }
}
