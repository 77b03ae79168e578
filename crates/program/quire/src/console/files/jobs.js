// Work that runs without a client: jobs that have failed, and how fresh the materialized views are.

import { problemOf, view } from './api.js'
import { h } from './dom.js'
import { duration, moment } from './format.js'
import { Grid, numbers } from './grid.js'
import { alert, badge, card, empty, excerpt, heading } from './parts.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */

/** A view is stale when it is older than two intervals and two refreshes, and this allowance for a change of its node. */
const TAKEOVER_MS = 10_000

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
  { title: 'State', by: 'state', cell: (row) => badge(row.state, row.state === 'fresh' ? 'good' : row.state === 'failing' ? 'bad' : 'warning') },
  numbers('Age', 'age_ms', duration),
  numbers('Interval', 'every_ms', duration),
  { title: 'Error', by: 'last_error', kind: 'wide', cell: (row) => excerpt(row.last_error) },
]

/** @param {Row} row a materialized view */
function freshness(row) {
  if (row.last_error !== null) return 'failing'
  if (row.age_ms === null) return 'not refreshed'
  return Number(row.age_ms) > 2 * (Number(row.every_ms) + Number(row.refresh_ms)) + TAKEOVER_MS ? 'stale' : 'fresh'
}

/** @returns {import('./parts.js').Page} */
export function jobs() {
  const jobGrid = new Grid({ key: ['jobid'], sortBy: 'end_time', descending: true })
  const viewGrid = new Grid({ key: ['name'], sortBy: 'name' })

  /** @returns {Promise<() => import('./dom.js').Child>} */
  async function loadFailedJobs() {
    if ((await view('cron')).length === 0) return () => empty('No jobs', 'This database has no pg_cron, or this role may not use it.')
    const rows = await view('failed_jobs')
    return () => jobGrid.draw(FAILED_JOBS, rows, empty('No job has failed in the last 24 hours'))
  }

  async function load() {
    // The runs of jobs are in a table, which may be unreadable while the object store is down.
    const failedJobs = loadFailedJobs().catch((error) => () => alert(problemOf(error)))
    const views = (await view('materialized_views')).map((row) => ({ ...row, state: freshness(row) }))
    const drawFailedJobs = await failedJobs
    return () => [
      heading('Jobs', 'Scheduled jobs and materialized views of this database.'),
      card('Failed jobs', drawFailedJobs()),
      card('Materialized views', viewGrid.draw(VIEWS, views, empty('No view refreshes itself', 'A view does so if it has refresh_every.'))),
    ]
  }

  return { load, refreshMs: 5000 }
}
