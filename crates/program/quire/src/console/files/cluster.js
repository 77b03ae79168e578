// The cluster: its nodes now, and its load over the last hour.

import { problemOf, view } from './api.js'
import { h } from './dom.js'
import { bytes, counted, duration, hitShare, instant, moment, percent, rough, sum, UNKNOWN } from './format.js'
import { Grid, numbers } from './grid.js'
import { storageHealth, storeOutage } from './health.js'
import { alert, badge, card, choice, empty, heading, meter, tiles } from './parts.js'
import { drawPlot, Timeline } from './plot.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./grid.js').Column} Column */

/** `quire_load` has a row for each group this often. */
const SAMPLE_MS = 5000
/** About a point for every second pixel; longer spans put several samples into one. */
const POINTS_MAX = 120
/** A young cluster's plots show this much, however little there is. */
const SPAN_MS_MIN = 60_000
/** The archive is normally a second behind. At the higher figure Prometheus counts it as behind. */
const ARCHIVE_LAG_MS = { warning: 10_000, bad: 60_000 }
/** How far a standby may be behind beyond its delay, as in Prometheus. */
const STANDBY_LAG_MS_MAX = 60_000

/** @type {Record<string, import('./parts.js').Tone>} */
const STATE_TONES = { ready: 'good', down: 'bad' }

/** @type {[number, string][]} */
const SPANS = [[300_000, '5 min'], [900_000, '15 min'], [3_600_000, '1 hour']]

/** @type {Column} */
const NAME = { title: 'Node', by: 'name', cell: (row) => h('b', { title: row.address }, row.name) }
/** @type {Column} */
const STATE = { title: 'State', by: 'state', cell: (row) => badge(row.state, STATE_TONES[row.state ?? ''] ?? 'warning') }
/** @type {Column[]} */
const ORIGIN = [{ title: 'Version', by: 'version' }, { title: 'Started', by: 'started', cell: (row) => moment(row.started) }]

/** @type {Column[]} */
const COMPUTE = [
  { title: 'Group', by: 'node_group' },
  NAME,
  STATE,
  numbers('Sessions', 'sessions'),
  numbers('Running', 'running'),
  numbers('Queued', 'queued'),
  {
    ...numbers('Memory', 'memory_bytes'),
    cell: (row) => meter(`${bytes(row.memory_bytes)} of ${bytes(row.memory_limit_bytes)}`, Number(row.memory_bytes) / Number(row.memory_limit_bytes)),
  },
  { title: 'Cache hits', kind: 'number', cell: (row) => percent(hitShare([row])) },
  numbers('Processors', 'processors'),
  ...ORIGIN,
]

/** @type {Column[]} */
const PROXIES = [NAME, STATE, numbers('Parked sessions', 'sessions'), ...ORIGIN]

/** @type {Column[]} */
const PAGE_SERVERS = [NAME, STATE, numbers('Running jobs', 'running'), ...ORIGIN]

/** @type {Column[]} */
const STORAGE = [
  { title: 'Node', by: 'node_id', cell: (row) => h('b', {}, row.node_id) },
  { title: 'Address', by: 'address' },
  { title: 'Role', by: 'role', cell: (row) => badge(row.role, row.role === 'leader' ? 'busy' : 'plain') },
  { title: 'State', by: 'is_up', cell: (row) => (row.is_up === 't' ? badge('up', 'good') : badge('down', 'bad')) },
  numbers('Entries behind', 'entries_behind'),
  { title: 'Disk', kind: 'number', cell: drawDisk },
  { title: 'Version', by: 'version' },
]

/** @type {Column[]} */
const SLOTS = [
  { title: 'Slot', by: 'slot_name', cell: (row) => h('b', {}, row.slot_name) },
  { title: 'Database', by: 'database' },
  { title: 'State', by: 'state', cell: (row) => badge(row.state, row.state === 'lost' ? 'bad' : row.active === 't' ? 'good' : 'warning') },
  numbers('Lag', 'lag_bytes', bytes),
  { title: 'Behind since', by: 'behind_since', cell: (row) => moment(row.behind_since) },
  { title: 'Detail', by: 'detail' },
]

/** @param {Row} row a storage node */
function drawDisk(row) {
  const node = storageHealth()?.nodes.find((one) => String(one.node_id) === row.node_id)
  if (node?.is_disk_full) return badge('full', 'bad')
  if (!node?.disk_total_bytes) return UNKNOWN
  const share = Number(node.disk_used_percent) / 100
  return meter(`${percent(share)} of ${bytes(node.disk_total_bytes)}`, share)
}

/**
 * Sorts samples into evenly spaced points that end with the latest. The server's clock decides, never the browser's.
 * @param {Row[]} load at least one row
 * @param {number} spanMs
 */
function points(load, spanMs) {
  const instants = load.map((row) => instant(row.at))
  const last = Math.max(...instants)
  const shownMs = Math.min(spanMs, Math.max(last - Math.min(...instants), SPAN_MS_MIN))
  const stepMs = Math.ceil(shownMs / SAMPLE_MS / POINTS_MAX) * SAMPLE_MS
  const steps = Math.round(shownMs / stepMs)
  const times = Array.from({ length: steps + 1 }, (_, index) => last - (steps - index) * stepMs)
  /** @type {Row[][]} */
  const samples = times.map(() => [])
  load.forEach((row, index) => samples[steps - Math.floor((last - instants[index] + SAMPLE_MS / 2) / stepMs)]?.push(row))
  return { times, samples }
}

/**
 * The sum over groups of a column's mean in each.
 * @param {Row[]} rows
 * @param {string} column
 */
function level(rows, column) {
  const groups = [...new Set(rows.map((row) => row.node_group))].map((group) => rows.filter((row) => row.node_group === group))
  return groups.reduce((total, own) => total + sum(own, column) / own.length, 0)
}

/**
 * The highest value of a column; NaN if it is NULL in all rows. Percentiles of several groups or samples cannot be added up.
 * @param {Row[]} rows
 * @param {string} column
 */
function highest(rows, column) {
  const values = rows.filter((row) => row[column] !== null).map((row) => Number(row[column]))
  return values.length ? Math.max(...values) : NaN
}

/**
 * @param {Row[][]} samples the rows of each point
 * @returns {import('./plot.js').Plot[]}
 */
function plots(samples) {
  /** @param {(rows: Row[]) => number} value */
  const over = (value) => samples.map((rows) => (rows.length ? value(rows) : NaN))
  /** @param {string} column */
  const levels = (column) => over((rows) => level(rows, column))
  /** @param {string} column */
  const rates = (column) => levels(column).map((value) => value / (SAMPLE_MS / 1000))
  const meanMs = over((rows) => sum(rows, 'statement_ms') / sum(rows, 'statements'))
  /** @type {import('./plot.js').Line[]} */
  const queue = [{ name: 'running', values: levels('running') }, { name: 'queued', values: levels('queued'), tone: 'warning' }]
  /** @type {(kind: string) => import('./plot.js').Line[]} */
  const percentiles = (kind) => [
    { name: 'median', values: over((rows) => highest(rows, `${kind}_p50_ms`)) },
    { name: 'p99', values: over((rows) => highest(rows, `${kind}_p99_ms`)), tone: 'warning' },
  ]
  const waiting = levels('lock_wait_ms').map((ms) => ms / SAMPLE_MS)
  return [
    { title: 'Statements', format: rough, lines: [{ name: 'a second', values: rates('statements') }] },
    { title: 'Time of a statement', format: duration, lines: [{ name: 'on average', values: meanMs }] },
    { title: 'Statement percentiles', format: duration, lines: percentiles('statement') },
    { title: 'Errors', format: rough, lines: [{ name: 'a second', values: rates('errors'), tone: 'bad' }] },
    { title: 'Commits', format: rough, lines: [{ name: 'a second', values: rates('commits') }] },
    { title: 'Time of a commit', format: duration, lines: percentiles('commit') },
    { title: 'Lock waits', format: rough, lines: [{ name: 'sessions waiting', values: waiting, tone: 'warning' }] },
    { title: 'Large queries', format: rough, scale: 'count', lines: queue },
    { title: 'Compute nodes', format: rough, scale: 'count', lines: [{ name: '', values: levels('nodes') }] },
    { title: 'Sessions', format: rough, scale: 'count', lines: [{ name: '', values: levels('sessions') }] },
    { title: 'Memory', format: bytes, scale: 'bytes', lines: [{ name: 'of pages and queries', values: levels('memory_bytes') }] },
    { title: 'Cache hits', format: percent, scale: 'share', lines: [{ name: 'of pages', values: over(hitShare) }] },
  ]
}

/**
 * The storage nodes with their state at the last check of health, which is newer than the view and needs no quorum.
 * @param {Row[]} viewed
 * @returns {Row[]}
 */
function currentStorage(viewed) {
  const health = storageHealth()
  if (!health) return viewed
  const ids = health.nodes.length > 0 ? health.nodes.map((node) => String(node.node_id)) : viewed.map((row) => row.node_id)
  return ids.map((id) => {
    const row = viewed.find((one) => one.node_id === id)
    const isUp = health.nodes.some((node) => String(node.node_id) === id && node.is_up)
    const isOutdated = !row || health.state !== 'available' || (row.role === 'leader' && !isUp)
    return { ...row, node_id: id, is_up: isUp ? 't' : 'f', ...(isOutdated && { role: 'unknown', entries_behind: null }) }
  })
}

/**
 * The page servers that run, and those that have lately failed.
 * @param {Row[]} running
 * @returns {Row[]}
 */
function currentPageServers(running) {
  const down = storageHealth()?.down_page_servers ?? []
  const others = running.filter((row) => !down.some((server) => server.name === row.name))
  return [...others, ...down.map((server) => ({ ...server, state: 'down' }))]
}

/**
 * @param {Row | undefined} leader
 * @returns {Parameters<typeof tiles>[0]}
 */
function objectStoreTile(leader) {
  const label = 'Object store'
  if (storeOutage()) return { label, value: 'Unavailable', note: `${bytes(leader?.object_bytes)} in use`, tone: 'bad' }
  const failing = storageHealth()?.tables_failing_to_seal
  if (failing) return { label, value: bytes(leader?.object_bytes), note: `seals fail for ${counted(failing, 'table')}`, tone: 'bad' }
  return { label, value: bytes(leader?.object_bytes), note: 'in use' }
}

/**
 * @param {Row} leader the leader of a standby
 * @returns {Parameters<typeof tiles>[0]}
 */
function standbyTile(leader) {
  const delayMs = Number(leader.apply_delay_ms)
  const isBad = storageHealth()?.is_replay_stopped || Number(leader.standby_lag_ms) - delayMs > STANDBY_LAG_MS_MAX
  const note = delayMs > 0 ? `behind the primary, with a delay of ${duration(delayMs)}` : 'behind the primary'
  return { label: 'Standby lag', value: duration(leader.standby_lag_ms), note, tone: isBad ? 'bad' : undefined }
}

/** @param {Row[]} storage */
function drawStandbyProblem(storage) {
  const detail = storage.find((node) => node.standby_problem)?.standby_problem
  return detail ? h('div', { 'data-key': 'standby' }, alert({ message: 'The standby does not follow its primary.', detail })) : null
}

/**
 * @param {Row[]} compute
 * @param {Row[]} storage
 */
function drawSummary(compute, storage) {
  const leader = storage.find((node) => node.role === 'leader')
  const up = storage.filter((node) => node.is_up === 't').length
  const groups = new Set(compute.map((node) => node.node_group)).size
  const lagMs = Number(leader?.archive_lag_ms)
  return tiles(
    {
      label: 'Compute',
      value: counted(compute.length, 'node'),
      note: compute.length ? `${counted(groups, 'group')}, ${counted(sum(compute, 'processors'), 'processor')}` : 'scaled to zero',
    },
    {
      label: 'Storage',
      value: storage.length ? `${up} of ${storage.length} up` : UNKNOWN,
      note: leader ? `node ${leader.node_id} leads` : storageHealth()?.state === 'no quorum' ? 'no quorum' : 'no leader is known',
      tone: !leader ? 'bad' : up < storage.length ? 'warning' : undefined,
    },
    {
      label: 'Archive lag',
      value: duration(leader?.archive_lag_ms),
      note: lagMs > ARCHIVE_LAG_MS.warning ? 'behind: newer commits are only on the storage nodes' : 'until a commit is in the object store',
      tone: lagMs > ARCHIVE_LAG_MS.bad ? 'bad' : lagMs > ARCHIVE_LAG_MS.warning ? 'warning' : undefined,
    },
    objectStoreTile(leader),
    ...(leader?.standby_lag_ms ? [standbyTile(leader)] : []),
  )
}

/**
 * Each view fails alone: the compute nodes are worth seeing also while storage has no leader.
 * @param {string} name
 */
function attempt(name) {
  return view(name).then(
    (rows) => ({ rows, error: null }),
    (/** @type {unknown} */ error) => ({ rows: /** @type {Row[]} */ ([]), error }),
  )
}

/** @returns {import('./parts.js').Page} */
export function cluster() {
  const timeline = new Timeline()
  const computeGrid = new Grid({ key: ['name'], sortBy: 'node_group' })
  const storageGrid = new Grid({ key: ['node_id'], sortBy: 'node_id' })
  const pageServerGrid = new Grid({ key: ['name'], sortBy: 'name' })
  const proxyGrid = new Grid({ key: ['name'], sortBy: 'name' })
  const slotGrid = new Grid({ key: ['slot_name'], sortBy: 'slot_name' })
  let spanMs = 3_600_000
  let group = ''
  /** @type {Row[]} the last samples that could be read */
  let loadRows = []

  /** @param {Row[]} load */
  function drawHeading(load) {
    const groups = [...new Set([group, ...load.map((row) => row.node_group ?? '')])].filter(Boolean).sort()
    const options = ['', ...groups].map((name) => /** @type {[string, string]} */ ([name, name || 'All groups']))
    const groupChoice = (groups.length > 1 || group !== '') && choice('Group', options, group, (chosen) => (group = chosen))
    return heading('Cluster', 'Nodes and their load.', groupChoice, choice('Span', SPANS, spanMs, (chosen) => (spanMs = chosen)))
  }

  /** @param {Row[]} load */
  function drawLoad(load) {
    if (load.length === 0) return card('Load', empty('No samples yet', 'One is taken every five seconds.'))
    const { times, samples } = points(load, spanMs)
    timeline.times = times
    const chosen = samples.map((rows) => rows.filter((row) => !group || row.node_group === group))
    return h('div', { class: 'plots' }, plots(chosen).map((plot) => drawPlot(plot, timeline)))
  }

  /** @param {Row[]} servers */
  function drawPageServers(servers) {
    return servers.length > 0 && card('Page servers', pageServerGrid.draw(PAGE_SERVERS, servers, null))
  }

  async function load() {
    const [nodes, storage, history, slots] = await Promise.all(['nodes', 'storage', 'load', 'slots'].map(attempt))
    if (nodes.error) throw nodes.error
    if (!history.error) loadRows = history.rows
    const compute = nodes.rows.filter((node) => node.kind === 'compute')
    const pageServers = nodes.rows.filter((node) => node.kind === 'pages')
    const proxies = nodes.rows.filter((node) => node.kind === 'proxy')
    const asleep = empty('No compute node runs', 'A proxy wakes a group at its next statement. Looking at this page wakes nothing.')
    return () => [
      drawHeading(loadRows),
      drawStandbyProblem(storage.rows),
      drawSummary(compute, currentStorage(storage.rows)),
      history.error ? card('Load', alert(problemOf(history.error))) : null,
      (!history.error || loadRows.length > 0) && drawLoad(loadRows),
      card('Compute nodes', computeGrid.draw(COMPUTE, compute, asleep)),
      h(
        'div',
        { class: 'beside' },
        card(
          'Storage nodes',
          storage.error ? alert(problemOf(storage.error)) : null,
          storageGrid.draw(STORAGE, currentStorage(storage.rows), empty('None is known')),
        ),
        drawPageServers(currentPageServers(pageServers)),
        proxies.length > 0 && card('Proxies', proxyGrid.draw(PROXIES, proxies, null)),
      ),
      // An outage of storage fails this view too, and is shown once.
      slots.error && !storage.error ? card('Replication slots', alert(problemOf(slots.error))) : null,
      slots.rows.length > 0 && card('Replication slots', slotGrid.draw(SLOTS, slots.rows, null)),
    ]
  }

  return { load, refreshMs: SAMPLE_MS }
}
