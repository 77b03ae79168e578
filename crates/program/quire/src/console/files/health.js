// Whether the database answers. The server finds that out without SQL, so it is known also while every view hangs.

import { call, currentLogin, problemOf } from './api.js'
import { redraw } from './dom.js'

/** @typedef {import('./api.js').Problem} Problem */

/**
 * A storage node. One that is down has only the first two properties.
 * @typedef {object} StorageNode
 * @property {number} node_id
 * @property {boolean} is_up
 * @property {boolean} [is_store_down]
 * @property {boolean} [is_disk_full]
 * @property {number} [disk_total_bytes]
 * @property {number | null} [disk_used_percent]
 */

/**
 * @typedef {object} Storage
 * @property {'available' | 'no answer' | 'no quorum'} state
 * @property {StorageNode[]} nodes
 * @property {number} tables_failing_to_seal
 * @property {{name: string, version: string}[]} down_page_servers
 * @property {boolean} is_standby
 * @property {boolean} is_demoted
 * @property {boolean} is_replay_stopped
 */

/** The pause between two checks. The server waits 1.5 s for storage, so an outage shows within five seconds. */
const PAUSE_MS = 1000
/** A server that takes longer for a check counts as not answering. */
const CHECK_MS_MAX = 4000

/** @type {{storage: Storage | null, problem: Problem | null}} */
let last = { storage: null, problem: null }

/** The state of storage at the last check, or null if that check has failed. */
export function storageHealth() {
  return last.storage
}

/**
 * Why the database cannot be used, and a word for the header. It is null while the database answers.
 * @returns {{word: string, problem: Problem} | null}
 */
export function outage() {
  const { storage, problem } = last
  if (problem) return { word: 'Offline', problem }
  if (!storage || storage.state === 'available') return null
  const down = storage.nodes.filter((node) => !node.is_up).map((node) => node.node_id)
  const missing = down.length > 0 ? `Down: ${down.length === 1 ? 'node' : 'nodes'} ${down.join(', ')}.` : ''
  const some = `Storage nodes that answer: ${storage.nodes.length - down.length} of ${storage.nodes.length}. ${missing}`
  const detail = storage.nodes.length > 0 ? some : 'No storage node answers this server.'
  if (storage.state === 'no quorum') {
    const hint = 'Statements wait and then fail until a majority of the storage nodes runs again.'
    return { word: 'No quorum', problem: { message: 'The database is down: storage has no quorum.', detail, hint } }
  }
  const hint = 'The storage nodes may be electing a leader, overloaded, or cut off from each other.'
  return { word: 'Stalled', problem: { message: 'Statements are waiting: no storage leader answers.', detail, hint } }
}

/**
 * What to say of an outage of the object store. It is null while the store answers all storage nodes.
 * @returns {Problem | null}
 */
export function storeOutage() {
  const cutOff = last.storage?.nodes.filter((node) => node.is_store_down).map((node) => node.node_id) ?? []
  if (cutOff.length === 0) return null
  return {
    message: `The object store is unavailable to storage ${cutOff.length === 1 ? 'node' : 'nodes'} ${cutOff.join(', ')}.`,
    detail: 'Small commits and queries on cached pages go on. Queries that need other pages fail, large loads wait, and the archive falls behind.',
    hint: '“quire admin status” shows the store’s error.',
  }
}

/** Why the database takes no writes. It is null on a primary. */
export function readOnlyReason() {
  if (last.storage?.is_demoted) return 'This database is demoted: it takes no writes.'
  if (!last.storage?.is_standby) return null
  return `This database is a standby: it takes no writes${last.storage.is_replay_stopped ? ', and has stopped following its primary' : ''}.`
}

/** Checks the database for as long as the console is open. */
export async function watchHealth() {
  if (currentLogin() && !document.hidden) {
    const before = JSON.stringify(last)
    last = await call('health', {}, AbortSignal.timeout(CHECK_MS_MAX)).then(
      (storage) => ({ storage, problem: null }),
      (error) => ({ storage: null, problem: problemOf(error) }),
    )
    if (JSON.stringify(last) !== before) redraw()
  }
  setTimeout(watchHealth, PAUSE_MS)
}
