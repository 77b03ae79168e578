// The sessions of all nodes: what they run, what they wait for, and Cancel.

import { call, problemOf, view } from './api.js'
import { h, redraw } from './dom.js'
import { count, duration } from './format.js'
import { Grid, numbers } from './grid.js'
import { alert, badge, card, choice, empty, excerpt, Filter, heading, stacked, tiles } from './parts.js'

/** @typedef {import('./api.js').Row} Row */

/** @type {Record<string, import('./parts.js').Tone>} */
const TONES = { running: 'busy', queued: 'warning', blocked: 'bad', 'in transaction': 'warning', 'failed transaction': 'bad' }

/** @param {Row} session */
function blockers(session) {
  return session.blocked_by?.match(/\d+/g) ?? []
}

/**
 * State and wait event in a word. Both are NULL for the sessions that the role may not look into.
 * @param {Row} session
 */
function status(session) {
  if (session.state === 'idle in transaction') return 'in transaction'
  if (session.state === 'idle in transaction (aborted)') return 'failed transaction'
  if (session.state !== 'active') return session.state ?? 'hidden'
  if (session.wait_event === 'Admission') return 'queued'
  return session.wait_event_type === 'Lock' || blockers(session).length > 0 ? 'blocked' : 'running'
}

/** @param {Row} session */
function drawStatus(session) {
  const waits = session.status === 'running' || session.status === 'blocked' ? session.wait_event : null
  const reason = blockers(session).length > 0 ? `by ${blockers(session).join(', ')}` : waits && `waits: ${waits}`
  return stacked(badge(session.status, TONES[session.status ?? ''] ?? 'plain'), reason)
}

/** @param {Row} session */
function drawNode({ node, proxy, pinned_by: pinnedBy }) {
  if (proxy && node === proxy) return stacked(proxy, 'parked')
  return stacked(node, proxy ? `by ${proxy}${pinnedBy ? `, pinned: ${pinnedBy}` : ''}` : pinnedBy)
}

/**
 * Asks first, because rows move under the pointer with each refresh.
 * @param {Row} session
 * @returns {Promise<boolean>}
 */
function confirmCancel({ pid, usename, query }) {
  const buttons = [h('button', { autofocus: true }, 'Let it run'), h('button', { class: 'danger', value: 'yes' }, 'Cancel statement')]
  const dialog = h(
    'dialog',
    { class: 'card', 'aria-labelledby': 'question' },
    h('h2', { id: 'question' }, `Cancel what session ${pid} of ${usename} runs?`),
    h('pre', {}, query),
    h('form', { method: 'dialog', class: 'controls' }, buttons),
  )
  document.body.append(dialog)
  dialog.showModal()
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove()
      resolve(dialog.returnValue === 'yes')
    }
  })
}

/** @param {Row[]} sessions */
function drawSummary(sessions) {
  /** @param {string} wanted */
  const having = (wanted) => sessions.filter((session) => session.status === wanted).length
  return tiles(
    { label: 'Sessions', value: count(sessions.length), note: having('hidden') ? `${count(having('hidden'))} hidden from this role` : `${count(having('idle'))} idle` },
    { label: 'Running', value: count(having('running')), note: 'statements at work' },
    { label: 'Queued', value: count(having('queued')), note: 'large queries that await their turn', tone: having('queued') ? 'warning' : undefined },
    { label: 'Blocked', value: count(having('blocked')), note: 'statements that await a lock', tone: having('blocked') ? 'bad' : undefined },
  )
}

/** @returns {import('./parts.js').Page} */
export function activity() {
  const grid = new Grid({ key: ['pid'], sortBy: 'query_ms', descending: true })
  const filter = new Filter('Filter sessions', ['pid', 'usename', 'application_name', 'client_addr', 'node', 'query', 'status'])
  let showsAll = false
  /** @type {() => import('./dom.js').Child} what came of the last Cancel */
  let drawOutcome = () => null

  /** @param {Row} session */
  async function cancel(session) {
    if (!(await confirmCancel(session))) return
    try {
      /** @type {import('./api.js').Result} */
      const { rows } = await call('cancel', { pid: Number(session.pid) })
      const text = rows[0]?.[0] === 't' ? `Session ${session.pid} was told to cancel its statement.` : `Session ${session.pid} has ended already.`
      drawOutcome = () => h('p', { class: 'notice', role: 'status', 'data-key': 'outcome' }, text)
    } catch (error) {
      drawOutcome = () => alert(problemOf(error))
    }
    redraw()
  }

  /** @type {import('./grid.js').Column[]} */
  const columns = [
    { title: 'Session', by: 'pid', cell: (row) => stacked(h('b', {}, row.pid), row.client_addr) },
    { title: 'Role', by: 'usename', cell: (row) => stacked(row.usename, row.application_name) },
    { title: 'State', by: 'status', cell: drawStatus },
    { title: 'Statement', by: 'query', kind: 'wide', cell: (row) => excerpt(row.query) },
    numbers('Runs for', 'query_ms', duration),
    numbers('Transaction', 'transaction_ms', duration),
    { title: 'Node', by: 'node', cell: drawNode },
    { title: '', cell: (row) => row.state === 'active' && h('button', { class: 'small', onclick: () => cancel(row) }, 'Cancel') },
  ]

  async function load() {
    /** @type {Row[]} */
    const sessions = (await view('activity')).map((row) => ({ ...row, status: status(row), query_ms: row.state === 'active' ? row.query_ms : null }))
    const busy = sessions.filter((session) => session.status !== 'idle' && session.status !== 'hidden')
    const scope = () => choice('Sessions', [[false, 'Busy'], [true, 'All']], showsAll, (chosen) => (showsAll = chosen))
    const none = () => empty(showsAll ? 'Nobody is connected' : 'Nothing is running', 'Statements and open transactions appear here as they begin.')
    return () => [
      heading('Activity', 'What the sessions of all nodes are doing.', filter.draw(), scope()),
      drawSummary(sessions),
      drawOutcome(),
      card(showsAll ? 'All sessions' : 'Busy sessions', grid.draw(columns, filter.apply(showsAll ? sessions : busy), filter.empty(none()))),
    ]
  }

  return { load, refreshMs: 2000 }
}
