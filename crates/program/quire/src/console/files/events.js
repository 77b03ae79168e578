// What has happened to the cluster. The console's node watches storage; the events of the other nodes are derived from two views.

import { call, problemOf, view } from './api.js'
import { h, redraw } from './dom.js'
import { counted, instant, moment } from './format.js'
import { Grid } from './grid.js'
import { alert, badge, card, empty, Filter, heading } from './parts.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {{since_ms: number, events: {at_ms: number, fact: {text: string, is_problem: boolean}}[]}} EventLog */

/** The server answers from its memory. If it takes longer, the call is given up and made again. */
const CALL_MS_MAX = 10_000

/** @type {Record<string, string>} */
const NODE_KINDS = { compute: 'Compute node', proxy: 'Proxy', pages: 'Page server' }

/** @type {import('./grid.js').Column[]} */
const COLUMNS = [
  { title: 'Time', by: 'at', cell: (row) => moment(row.at) },
  { title: 'Kind', by: 'kind', cell: (row) => badge(row.kind, row.kind === 'problem' ? 'bad' : 'plain') },
  { title: 'Event', by: 'text', kind: 'wide definition' },
]

/**
 * @param {number} ms since 1970
 * @param {'problem' | 'storage' | 'start' | 'scaling'} kind
 * @param {string} text
 * @returns {Row}
 */
function event(ms, kind, text) {
  return { at: new Date(ms).toISOString(), kind, text }
}

/** @param {Row} node */
function start({ kind, name, version, started }) {
  return event(instant(started), 'start', `${NODE_KINDS[kind ?? '']} ${name} has started, with version ${version}.`)
}

/**
 * The changes of each group's number of nodes.
 * @param {Row[]} samples ordered by time
 */
function scalings(samples) {
  /** @type {Map<string | null, number>} */
  const last = new Map()
  return samples.flatMap(({ at, node_group: group, nodes }) => {
    const now = Number(nodes)
    const before = last.get(group) ?? now
    last.set(group, now)
    const text = `Group ${group} has ${now > before ? 'grown' : 'shrunk'} from ${before} to ${counted(now, 'node')}.`
    return now === before ? [] : [event(instant(at), 'scaling', text)]
  })
}

/** @returns {import('./parts.js').Page} */
export function events() {
  const grid = new Grid({ key: ['at', 'text'], sortBy: 'at', descending: true, rowsAtFirst: 50 })
  const filter = new Filter('Filter events', ['kind', 'text'])
  /** @type {Row[]} the events from the views, as they were last read */
  let viewed = []
  /** @type {import('./api.js').Problem | null} */
  let problem = null
  let isReading = false

  async function readViews() {
    isReading = true
    try {
      const [nodes, samples] = await Promise.all([view('nodes'), view('group_sizes')])
      viewed = [...nodes.map(start), ...scalings(samples)]
      problem = null
    } catch (error) {
      problem = problemOf(error)
    }
    isReading = false
    redraw()
  }

  async function load() {
    // Views hang in an outage, which is when the events of storage matter most. So the page does not wait for them.
    if (!isReading) void readViews()
    /** @type {EventLog} */
    const log = await call('events', {}, AbortSignal.timeout(CALL_MS_MAX))
    const ofStorage = log.events.map(({ at_ms: ms, fact }) => event(ms, fact.is_problem ? 'problem' : 'storage', fact.text))
    const reach =
      `Storage as the console’s node has seen it since ${moment(new Date(log.since_ms).toISOString())}, ` +
      'the scaling of the last hour, and the starts of the nodes that run now.'
    return () => [
      heading('Events', 'What has happened to the cluster.', filter.draw()),
      problem && card('Starts and scaling', alert(problem)),
      card(
        'All events',
        grid.draw(COLUMNS, filter.apply([...ofStorage, ...viewed]), filter.empty(empty('No events yet'))),
        h('p', { class: 'footnote' }, reach),
      ),
    ]
  }

  return { load, refreshMs: 5000 }
}
