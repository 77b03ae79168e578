// Work that runs without a client: the jobs with their last runs and failures, and how fresh the materialized views are.

import { problemOf, view } from './api.js'
import { h } from './dom.js'
import { duration, moment } from './format.js'
import { Grid, numbers } from './grid.js'
import { alert, badge, card, empty, excerpt, Filter, heading } from './parts.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */

/** A view is stale when it is older than two intervals and two refreshes, and this allowance for a change of its node. */
const TAKEOVER_MS = 10_000

/** @type {Record<string, import('./parts.js').Tone>} */
const TONES = {
  succeeded: 'good',
  running: 'busy',
  failed: 'bad',
  fresh: 'good',
  stale: 'warning',
  'not refreshed': 'warning',
  failing: 'bad',
}

/** @type {Column} */
const STATE = { title: 'State', by: 'state', cell: (row) => badge(row.state, TONES[row.state ?? ''] ?? 'plain') }

/** @type {Column[]} */
const JOBS = [
  { title: 'Job', by: 'job', cell: (row) => h('b', {}, row.job) },
  STATE,
  { title: 'Role', by: 'username' },
  { title: 'Schedule', by: 'schedule', cell: (row) => h('code', {}, row.schedule) },
  { title: 'Last run', by: 'start_time', cell: (row) => moment(row.start_time) },
  numbers('Took', 'run_ms', duration),
  { title: 'Command', by: 'command', kind: 'wide', cell: (row) => excerpt(row.command) },
]

/** @type {Column[]} */
const FAILED_JOBS = [
  { title: 'Job', by: 'job', cell: (row) => h('b', {}, row.job) },
  { title: 'Role', by: 'username' },
  numbers('Failures in 24 h', 'failures'),
  { title: 'Last failure', by: 'end_time', cell: (row) => moment(row.end_time) },
  { title: 'Error', by: 'return_message', kind: 'wide', cell: (row) => excerpt(row.return_message) },
]

/** @type {Column[]} */
const VIEWS = [
  { title: 'View', by: 'name', cell: (row) => h('b', {}, row.name) },
  STATE,
  { title: 'Owner', by: 'owner' },
  numbers('Age', 'age_ms', duration),
  numbers('Interval', 'every_ms', duration),
  numbers('Took', 'refresh_ms', duration),
  { title: 'Way', by: 'way' },
  { title: 'Error', by: 'last_error', kind: 'wide', cell: (row) => excerpt(row.last_error) },
]

/** @param {Row} row a materialized view */
function freshness(row) {
  if (row.every_ms === null) return row.relispopulated === 't' ? 'manual' : 'not populated'
  if (row.last_error !== null) return 'failing'
  if (row.age_ms === null) return 'not refreshed'
  return Number(row.age_ms) > 2 * (Number(row.every_ms) + Number(row.refresh_ms)) + TAKEOVER_MS ? 'stale' : 'fresh'
}

/** @returns {import('./parts.js').Page} */
export function jobs() {
  const jobGrid = new Grid({ key: ['jobid'], sortBy: 'job', rowsAtFirst: 25 })
  const failureGrid = new Grid({ key: ['jobid'], sortBy: 'end_time', descending: true, rowsAtFirst: 10 })
  const viewGrid = new Grid({ key: ['name'], sortBy: 'name' })
  const filter = new Filter('Filter jobs and views', ['job', 'name', 'username', 'owner', 'command', 'state'])

  /** @returns {Promise<() => import('./dom.js').Child[]>} */
  async function loadJobs() {
    const noCron = () => [card('All jobs', empty('No jobs', 'This database has no pg_cron, or this role may not use it.'))]
    if ((await view('cron')).length === 0) return noCron
    const [listed, failures] = await Promise.all([view('jobs'), view('failed_jobs')])
    const all = listed.map((row) => ({ ...row, state: row.active === 't' ? (row.status ?? 'not run yet') : 'inactive' }))
    return () => [
      failures.length > 0 && card('Failed jobs', failureGrid.draw(FAILED_JOBS, filter.apply(failures), filter.empty(null))),
      card('All jobs', jobGrid.draw(JOBS, filter.apply(all), filter.empty(empty('No jobs', 'cron.schedule adds one.')))),
    ]
  }

  async function load() {
    // The jobs and their runs are in tables, which may be unreadable while the object store is down.
    const loading = loadJobs().catch((error) => () => [card('All jobs', alert(problemOf(error)))])
    const views = (await view('materialized_views')).map((row) => ({ ...row, state: freshness(row) }))
    const drawJobs = await loading
    return () => [
      heading('Jobs', 'Scheduled jobs and materialized views of this database.', filter.draw()),
      ...drawJobs(),
      card('Materialized views', viewGrid.draw(VIEWS, filter.apply(views), filter.empty(empty('No materialized views')))),
    ]
  }

  return { load, refreshMs: 5000 }
}
