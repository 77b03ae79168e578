// Calls of the server. The token lives in sessionStorage and is sent by hand, so no other site can make the browser send it.

/** @typedef {{token: string, user: string, database: string}} Login */
/** @typedef {{columns: string[], rows: (string | null)[][], tag: string, is_cut: boolean}} Result */
/** @typedef {{code?: string, message: string, detail?: string, hint?: string, position?: number | string}} Problem */
/** @typedef {Record<string, string | null>} Row */

/** A view that takes longer is given up, and asked for again. */
const VIEW_MS_MAX = 30_000

/** @type {Set<AbortController>} the views that are being read */
const reading = new Set()

/** What the server refused, or that it did not answer. */
export class Failure extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.message)
    this.problem = problem
  }
}

/**
 * @param {unknown} error
 * @returns {Problem}
 */
export function problemOf(error) {
  return error instanceof Failure ? error.problem : { message: String(error) }
}

/** @returns {Login | null} */
export function currentLogin() {
  return JSON.parse(sessionStorage.getItem('login') ?? 'null')
}

/** Whether the server has ended the last login. */
export function hasExpired() {
  return sessionStorage.getItem('expired') !== null
}

/**
 * @param {string} name
 * @param {object} body
 * @param {AbortSignal} [signal]
 */
export async function call(name, body, signal) {
  const login = currentLogin()
  const headers = { 'Content-Type': 'application/json', ...(login && { Authorization: `Bearer ${login.token}` }) }
  const response = await fetch(`api/${name}`, { method: 'POST', headers, body: JSON.stringify(body), signal }).catch(() => {
    throw new Failure({ message: 'The server does not answer.' })
  })
  const answer = await response.json().catch(() => null)
  if (response.ok && answer) return answer
  if (response.status === 401 && login && currentLogin()) {
    sessionStorage.removeItem('login')
    sessionStorage.setItem('expired', 'true')
    // A new page holds nothing of what the role has seen.
    location.reload()
  }
  throw new Failure(answer?.error ?? { message: `The server's answer cannot be read (status ${response.status}).` })
}

/** @param {{user: string, password: string, database: string}} credentials */
export async function logIn(credentials) {
  sessionStorage.setItem('login', JSON.stringify(await call('login', credentials)))
  sessionStorage.removeItem('expired')
}

export async function logOut() {
  // The token is forgotten here even if the server does not hear of it.
  await call('logout', {}, AbortSignal.timeout(2000)).catch(() => {})
  sessionStorage.clear()
  location.reload()
}

/**
 * The rows of one of the server's views, by the names of their columns.
 * @param {string} name
 * @param {number} [id]
 */
export async function view(name, id) {
  return (await readView(name, id)).rows
}

/**
 * A view's rows, and whether the server has left some out for their size.
 * @param {string} name
 * @param {number} [id]
 * @returns {Promise<{rows: Row[], isCut: boolean}>}
 */
export async function readView(name, id) {
  const request = new AbortController()
  const timer = setTimeout(() => request.abort(), VIEW_MS_MAX)
  reading.add(request)
  /** @type {Result} */
  const { columns, rows, is_cut: isCut } = await call('view', { name, id }, request.signal).finally(() => {
    clearTimeout(timer)
    reading.delete(request)
  })
  return { rows: rows.map((row) => Object.fromEntries(columns.map((column, index) => [column, row[index]]))), isCut }
}

/** Gives up the views that are being read. A browser has six connections to a server, and in an outage they would take them all. */
export function abandonViews() {
  for (const request of reading) request.abort()
}
