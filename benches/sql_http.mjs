// The clients of sql_http.py. The packages are those of the current directory.
// `URL PORT time ROWS ROUNDS` prints the milliseconds of each client's queries as JSON. `URL PORT once CLIENT` asks for one row.
// URL is that of the ordinary port, and PORT is the one for SQL over HTTP.

import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import { URL } from 'node:url'

/** @typedef {(id: number) => PromiseLike<{id: number}[]>} Ask */

// Not called `require`, which tsc would follow: the packages are not installed where it runs.
const load = createRequire(`${process.cwd()}/`)
const { neon, neonConfig, Pool } = load('@neondatabase/serverless')
const pg = load('pg')

const QUERY = 'SELECT * FROM t WHERE id = $1'
const WARM_UP_QUERIES = 2000
const BLOCK_QUERIES = 200

const [url, port, mode, ...rest] = process.argv.slice(2)
neonConfig.fetchEndpoint = (/** @type {string} */ host, /** @type {string} */ port) => `http://${host}:${port}/sql`
neonConfig.wsProxy = (/** @type {string} */ host, /** @type {number} */ port) => `${host}:${port}/v2`
neonConfig.useSecureWebSocket = false

/** @param {string | number} port */
function urlAt(port) {
  return Object.assign(new URL(url), { port }).href
}

/**
 * @param {string} url
 * @returns {Ask}
 */
function overHttp(url) {
  const sql = neon(url)
  return (id) => sql.query(QUERY, [id])
}

/**
 * @param {{query: (text: string, values: unknown[]) => Promise<{rows: {id: number}[]}>}} pool
 * @returns {Ask}
 */
function overPool(pool) {
  return async (id) => (await pool.query(QUERY, [id])).rows
}

/**
 * @param {boolean} coalesceWrites
 * @returns {Ask}
 */
function overWebSocket(coalesceWrites) {
  const ask = overPool(new Pool({ connectionString: urlAt(port), idleTimeoutMillis: 0 }))
  return (id) => {
    // The driver reads this global setting at each write. A change between the writes of one query would reorder them.
    neonConfig.coalesceWrites = coalesceWrites
    return ask(id)
  }
}

/**
 * @param {string} driver
 * @returns {Ask}
 */
function overDrizzle(driver) {
  const { eq } = load('drizzle-orm')
  const { integer, pgTable } = load('drizzle-orm/pg-core')
  const t = pgTable('t', { id: integer().primaryKey() })
  const db = load(`drizzle-orm/${driver}`).drizzle(urlAt(port))
  return (id) => db.select().from(t).where(eq(t.id, id))
}

/**
 * Serves the server's answer for one row again and again, in this process. That shows what HTTP costs in Node.js alone.
 * @returns {Promise<Ask>}
 */
async function overStub() {
  const { fields, rows } = await neon(urlAt(port), { fullResults: true, arrayMode: true }).query(QUERY, [1])
  const answer = JSON.stringify({ fields, rows: [rows[0].map(String)], command: 'SELECT', rowCount: 1, rowAsArray: true })
  const stub = createServer((request, response) => request.resume().on('end', () => response.end(answer)))
  await once(stub.listen(0, new URL(url).hostname), 'listening')
  const ask = overHttp(urlAt(/** @type {import('node:net').AddressInfo} */ (stub.address()).port))
  return async (id) => (await ask(id)).map((row) => ({ ...row, id }))
}

/**
 * Returns the milliseconds of so many queries. One more goes before them, since a spare session does not outlast the other clients' turns.
 * @param {Ask} ask
 * @param {number} count
 * @param {number} rows of the table
 */
async function timeQueries(ask, count, rows) {
  const times = []
  for (let n = 0; n <= count; n++) {
    const id = randomInt(rows) + 1
    const began = performance.now()
    const found = await ask(id)
    times.push(performance.now() - began)
    assert.deepEqual(found.map((row) => row.id), [id])
  }
  return times.slice(1)
}

/**
 * @param {number} rows of the table
 * @param {number} rounds
 */
async function timeClients(rows, rounds) {
  const clients = Object.entries({
    pg: overPool(new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 })),
    'neon()': overHttp(urlAt(port)),
    'Pool without coalesceWrites': overWebSocket(false),
    Pool: overWebSocket(true),
    'neon() against a stub': await overStub(),
  })
  /** @type {Record<string, number[]>} */
  const times = Object.fromEntries(clients.map(([name]) => [name, []]))
  for (const [, ask] of clients) await timeQueries(ask, WARM_UP_QUERIES, rows)
  for (let round = 0; round < rounds; round++) {
    for (const [name, ask] of clients) times[name].push(...(await timeQueries(ask, BLOCK_QUERIES, rows)))
  }
  // A session serves only the application that has opened it. This goes last, because its sessions take the places for spare ones.
  let opened = 0
  /** @type {Ask} */
  const inNewSession = (id) => overHttp(`${urlAt(port)}?application_name=n${opened++}`)(id)
  return { ...times, 'neon() with a new session': await timeQueries(inNewSession, BLOCK_QUERIES, rows) }
}

/** @type {Record<string, () => Ask>} */
const WAKERS = {
  'neon()': () => overHttp(urlAt(port)),
  Pool: () => overWebSocket(true),
  'Drizzle over HTTP': () => overDrizzle('neon-http'),
  'Drizzle over WebSocket': () => overDrizzle('neon-serverless'),
}

const result = mode === 'time' ? await timeClients(Number(rest[0]), Number(rest[1])) : await WAKERS[rest[0]]()(1)
// The pools would keep the process alive.
process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0))
