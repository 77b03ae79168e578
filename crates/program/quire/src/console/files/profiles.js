// Slow queries, and for one of them its plan with rows, time and spilled bytes.

import { view } from './api.js'
import { h } from './dom.js'
import { bytes, count, duration, moment } from './format.js'
import { Grid, numbers, table } from './grid.js'
import { address, alert, badge, card, empty, excerpt, Filter, heading, meter, tiles } from './parts.js'
import { openInEditor } from './sql.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./parts.js').Page} Page */
/** @typedef {{node: string, rows: number, ms: number, bytes: number}} Task what one node did for a stage of a distributed query */

/**
 * @typedef {object} Step
 * @property {string} name
 * @property {string | null} table
 * @property {string[]} [details] conditions and keys, each a line of EXPLAIN
 * @property {number | null} rows
 * @property {number} ms
 * @property {number} spilled_bytes
 * @property {Task[]} [nodes]
 * @property {Step[]} inputs
 */

/** @type {import('./grid.js').Column[]} */
export const PROFILE_COLUMNS = [
  { title: 'Ended', by: 'ended', cell: (row) => moment(row.ended) },
  { title: 'Query', by: 'query', kind: 'wide', cell: (row) => excerpt(row.query, address('profiles', row.node, row.id)) },
  { title: 'Outcome', by: 'sqlstate', cell: (row) => row.sqlstate && badge(`failed: ${row.sqlstate}`, 'bad') },
  { title: 'Role', by: 'usename' },
  { title: 'Node', by: 'node' },
  numbers('Time', 'total_ms', duration),
  numbers('Queued', 'queued_ms', duration),
  numbers('Rows', 'rows'),
  numbers('Memory', 'peak_memory_bytes', bytes),
  numbers('Spilled', 'spilled_bytes', bytes),
]

/** Where pages come from, the quickest first. */
const TIERS = [['bytes_memory', 'Memory'], ['bytes_disk', 'Disk cache'], ['bytes_remote', 'Storage']]

export function profileGrid() {
  return new Grid({ key: ['node', 'id'], sortBy: 'ended', descending: true })
}

/**
 * A step and all below it, each before its inputs.
 * @param {Step} step
 * @returns {{step: Step, depth: number}[]}
 */
function flattened(step, depth = 0) {
  return [{ step, depth }, ...step.inputs.flatMap((input) => flattened(input, depth + 1))]
}

/**
 * @param {number} depth
 * @param {Child[]} label
 * @param {Child[]} figures
 */
function planRow(depth, label, figures) {
  const indent = Array.from({ length: depth }, () => h('span', { class: 'indent' }))
  const name = h('td', { class: 'step' }, h('div', {}, indent, h('div', { class: 'label' }, label)))
  return h('tr', {}, name, figures.map((figure) => h('td', { class: 'number' }, figure)))
}

/** @param {string | null} plan */
function drawPlan(plan) {
  const root = JSON.parse(plan || 'null')
  if (!root) return empty('No plan', 'It was not kept, or this role may not see it.')
  const steps = flattened(root)
  const totalMs = steps.reduce((total, { step }) => total + step.ms, 0)
  const titles = ['Rows', 'Time', 'Spilled', ...(steps.some(({ step }) => step.nodes) ? ['Sent'] : [])]
  const rows = steps.flatMap(({ step, depth }) => {
    const details = (step.details ?? []).map((line) => h('div', { class: 'detail' }, line))
    // EXPLAIN's name for a scan has the table in it, and the engine's name has not.
    const label = [h('b', {}, step.name), !step.name.includes(' on ') && step.table && h('code', {}, step.table), ...details]
    const sent = step.nodes && bytes(step.nodes.reduce((total, task) => total + task.bytes, 0))
    const figures = [count(step.rows), meter(duration(step.ms), step.ms / totalMs), step.spilled_bytes > 0 && bytes(step.spilled_bytes), sent]
    const tasks = (step.nodes ?? []).map((task) =>
      planRow(depth + 1, [h('span', { class: 'faint' }, `on ${task.node}`)], [count(task.rows), meter(duration(task.ms), task.ms / totalMs), null, bytes(task.bytes)]),
    )
    return [planRow(depth, label, figures.slice(0, titles.length)), ...tasks]
  })
  const headers = ['Step', ...titles].map((title, index) => h('th', { scope: 'col', class: index > 0 && 'number' }, title))
  return table(headers, rows)
}

/** @param {Row} profile */
function drawTiers(profile) {
  const total = TIERS.reduce((all, [column]) => all + Number(profile[column]), 0)
  const rows = TIERS.map(([column, name]) =>
    h('tr', {}, h('td', {}, name), h('td', { class: 'number' }, meter(bytes(profile[column]), Number(profile[column]) / total))),
  )
  return table([h('th', { scope: 'col' }, 'From'), h('th', { scope: 'col', class: 'number' }, 'Bytes')], rows)
}

/**
 * It is loaded once: the node may forget it while somebody reads.
 * @param {string} node
 * @param {string} id
 * @returns {Page}
 */
function detail(node, id) {
  async function load() {
    const profile = (await view('profiles')).find((row) => row.node === node && row.id === id)
    const back = () => h('a', { href: address('profiles') }, '← All profiles')
    if (!profile) return () => [heading('Query profile', back()), card('Plan', empty('No such profile', 'Later ones took its place, or its node has left.'))]
    return () => [
      heading('Query profile', back(), h('button', { onclick: () => openInEditor(profile.query ?? '') }, 'Open in editor')),
      profile.sqlstate && alert({ code: profile.sqlstate, message: 'The query failed. The figures show its work until then.' }),
      tiles(
        { label: 'Time', value: duration(profile.total_ms), note: `ended ${moment(profile.ended)}` },
        { label: 'Queued', value: duration(profile.queued_ms), note: `on ${profile.node}` },
        { label: 'Rows', value: count(profile.rows), note: `for ${profile.usename}` },
        { label: 'Memory', value: bytes(profile.peak_memory_bytes), note: 'at its peak' },
        { label: 'Spilled', value: bytes(profile.spilled_bytes), note: 'to disk', tone: Number(profile.spilled_bytes) > 0 ? 'warning' : undefined },
      ),
      h('div', { class: 'beside' }, card('Text', h('pre', {}, profile.query)), card('Pages read', drawTiers(profile))),
      card('Plan', drawPlan(profile.plan)),
    ]
  }

  return { load }
}

/** @returns {Page} */
function list() {
  const grid = profileGrid()
  const filter = new Filter('Filter queries', ['query', 'usename', 'node', 'sqlstate'])

  async function load() {
    const rows = await view('profiles')
    const none = () => empty('No slow query yet', 'One that takes 100 ms or more leaves its plan here.')
    return () => [
      heading('Profiles', 'The last 100 slow queries of each node. Choose one to see where its time went.', filter.draw()),
      card('Slow queries', grid.draw(PROFILE_COLUMNS, filter.apply(rows), filter.empty(none()))),
    ]
  }

  return { load, refreshMs: 5000 }
}

/** @param {string[]} parts */
export function profiles([node, id]) {
  return id ? detail(node, id) : list()
}
