// What statements have cost, over all nodes; those that differ only in constants count as one.

import { view } from './api.js'
import { h } from './dom.js'
import { count, counted, duration, hitShare, percent, sum } from './format.js'
import { Grid, numbers } from './grid.js'
import { address, card, empty, excerpt, Filter, heading, meter, tiles } from './parts.js'
import { PROFILE_COLUMNS, profileGrid } from './profiles.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */
/** @typedef {import('./parts.js').Page} Page */

const REFRESH_MS = 5000

/**
 * A column of counts that should be zero.
 * @param {string} title
 * @param {string} by
 * @returns {Column}
 */
function failures(title, by) {
  return { ...numbers(title, by), cell: (row) => h('span', { class: Number(row[by]) > 0 ? 'bad' : 'faint' }, count(row[by])) }
}

/** @param {Row[]} rows */
function drawSummary(rows) {
  const [calls, totalMs, errors] = ['calls', 'total_ms', 'errors'].map((column) => sum(rows, column))
  return tiles(
    { label: 'Calls', value: count(calls), note: `${counted(sum(rows, 'rows'), 'row')} in all` },
    { label: 'Time', value: duration(totalMs), note: `${duration(totalMs / calls)} on average` },
    { label: 'Queued', value: duration(sum(rows, 'queued_ms')), note: 'waiting for a turn' },
    { label: 'Errors', value: count(errors), note: `${count(sum(rows, 'serialization_failures'))} with SQLSTATE 40001` },
    { label: 'Cache hits', value: percent(hitShare(rows)), note: `${counted(sum(rows, 'pages_read'), 'page')} not in memory` },
  )
}

/** @returns {Page} */
function list() {
  const grid = new Grid({ key: ['queryid', 'usename', 'datname'], sortBy: 'total_ms', descending: true })
  const filter = new Filter('Filter statements', ['query', 'usename'])

  async function load() {
    const rows = await view('statements')
    const totalMs = sum(rows, 'total_ms')
    /** @type {Column[]} */
    const columns = [
      { title: 'Statement', by: 'query', kind: 'wide', cell: (row) => excerpt(row.query, row.queryid ? address('statements', row.queryid) : undefined) },
      { title: 'Role', by: 'usename' },
      numbers('Calls', 'calls'),
      { ...numbers('Total time', 'total_ms'), cell: (row) => meter(duration(row.total_ms), Number(row.total_ms) / totalMs) },
      numbers('Mean', 'mean_ms', duration),
      numbers('Median', 'p50_ms', duration),
      numbers('p95', 'p95_ms', duration),
      numbers('p99', 'p99_ms', duration),
      numbers('Longest', 'max_ms', duration),
      numbers('Rows', 'rows'),
      failures('Errors', 'errors'),
      failures('40001', 'serialization_failures'),
    ]
    return () => [
      heading('Statements', 'What each kind of statement has cost, over all nodes.', filter.draw()),
      drawSummary(filter.apply(rows)),
      card('By shape', grid.draw(columns, filter.apply(rows), filter.empty(empty('No statements yet', 'Each is counted here once it has ended.')))),
    ]
  }

  return { load, refreshMs: REFRESH_MS }
}

/**
 * @param {string} queryid
 * @returns {Page}
 */
function detail(queryid) {
  const grid = profileGrid()

  async function load() {
    const views = await Promise.all([view('statements'), view('profiles')])
    const [rows, slow] = views.map((all) => all.filter((row) => row.queryid === queryid))
    const top = () => heading('Statement', h('a', { href: address('statements') }, '← All statements'))
    if (rows.length === 0) return () => [top(), card('Text', empty('No such statement', 'It is no longer counted, or this role may not see it.'))]
    return () => [
      top(),
      drawSummary(rows),
      card('Text', h('pre', {}, rows[0].query)),
      card('Slow runs', grid.draw(PROFILE_COLUMNS, slow, empty('No profile', 'Each node keeps its last 100 queries of 100 ms or more.'))),
    ]
  }

  return { load, refreshMs: REFRESH_MS }
}

/** @param {string[]} parts */
export function statements([queryid]) {
  return queryid ? detail(queryid) : list()
}
