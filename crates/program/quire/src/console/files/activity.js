// The sessions of all nodes: what they run, what they wait for, and the buttons that cancel a statement or end a session.

import { call, problemOf, view } from './api.js'
import { ask } from './dialog.js'
import { h, redraw } from './dom.js'
import { count, counted, duration } from './format.js'
import { Grid, numbers } from './grid.js'
import { alert, badge, card, choice, empty, excerpt, Filter, heading, stacked, tiles } from './parts.js'

/** @typedef {import('./api.js').Row} Row */

/** @type {Record<string, import('./parts.js').Tone>} */
const TONES = { running: 'busy', queued: 'warning', blocked: 'bad', 'in transaction': 'warning', 'failed transaction': 'bad' }

/** What can be done to a session, by the name of the server's call. */
const ACTIONS = {
  cancel: {
    question: (/** @type {Row} */ { pid, usename }) => `Cancel what session ${pid} of ${usename} runs?`,
    consequence: 'The statement fails, and the session stays connected.',
    no: 'Let it run',
    yes: 'Cancel statement',
    done: 'was told to cancel its statement',
  },
  terminate: {
    question: (/** @type {Row} */ { pid, usename }) => `End session ${pid} of ${usename}?`,
    consequence: 'Its transaction is rolled back, its locks are released, and its client is disconnected.',
    no: 'Keep it',
    yes: 'End session',
    done: 'was told to end',
  },
}

/** @typedef {keyof typeof ACTIONS} Action */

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
  const blocks = session.blocks && h('div', { class: 'bad' }, `blocks ${session.blocks}`)
  return h('div', {}, stacked(badge(session.status, TONES[session.status ?? ''] ?? 'plain'), reason), blocks)
}

/** @param {Row} session */
function drawNode({ node, proxy, pinned_by: pinnedBy }) {
  if (proxy && node === proxy) return stacked(proxy, 'parked')
  return stacked(node, proxy ? `by ${proxy}${pinnedBy ? `, pinned: ${pinnedBy}` : ''}` : pinnedBy)
}

/**
 * Asks first, because rows move under the pointer with each refresh.
 * @param {Action} action
 * @param {Row} session
 * @returns {Promise<boolean>}
 */
function confirmAction(action, session) {
  const { question, consequence, no, yes } = ACTIONS[action]
  return ask({ question: question(session), consequence, content: [h('pre', {}, session.query)], no, yes, tone: 'danger' })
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
  /** @type {() => import('./dom.js').Child} what came of the last action */
  let drawOutcome = () => null

  /**
   * @param {Action} action
   * @param {Row} session
   */
  async function act(action, session) {
    if (!(await confirmAction(action, session))) return
    try {
      /** @type {import('./api.js').Result} */
      const { rows } = await call(action, { pid: Number(session.pid) })
      const text = `Session ${session.pid} ${rows[0]?.[0] === 't' ? ACTIONS[action].done : 'has ended already'}.`
      drawOutcome = () => h('p', { class: 'notice', role: 'status', 'data-key': 'outcome' }, text)
    } catch (error) {
      drawOutcome = () => alert(problemOf(error))
    }
    redraw()
  }

  /**
   * A cancel does nothing to a session between statements, and need not release its locks.
   * @param {Row} session
   */
  function drawActions(session) {
    /** @type {(action: Action, text: string) => HTMLElement} */
    const button = (action, text) => h('button', { class: 'small', 'data-key': action, onclick: () => act(action, session) }, text)
    const mayEnd = session.blocks !== null || (session.state !== null && session.state !== 'active')
    const mayCancel = session.state === 'active'
    return h('div', { class: 'actions' }, mayCancel && button('cancel', 'Cancel'), mayEnd && button('terminate', 'End'))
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
    { title: '', cell: drawActions },
  ]

  async function load() {
    const rows = await view('activity')
    /** @type {Map<string | null, number>} how many sessions wait for each */
    const waiters = new Map()
    for (const pid of rows.flatMap((row) => [...new Set(blockers(row))])) waiters.set(pid, (waiters.get(pid) ?? 0) + 1)
    /** @type {Row[]} */
    const sessions = rows.map((row) => ({
      ...row,
      status: status(row),
      query_ms: row.state === 'active' ? row.query_ms : null,
      blocks: waiters.has(row.pid) ? counted(waiters.get(row.pid) ?? 0, 'session') : null,
    }))
    // An idle session can hold advisory locks.
    const busy = sessions.filter((session) => session.blocks !== null || (session.status !== 'idle' && session.status !== 'hidden'))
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
