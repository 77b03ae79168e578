// What users of Neon's serverless driver do, over HTTP and over a WebSocket. On PostgreSQL the same checks run through pg.

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import console from 'node:console'
import { setTimeout as sleep } from 'node:timers/promises'
import { answerOf, configureServerless, databaseUrl, labelled, load, run } from './checks.mjs'

/**
 * @typedef {{name: string, dataTypeID: number, dataTypeSize: number, dataTypeModifier: number, format: string}} Field
 * @typedef {{rows: any[], fields: Field[], command: string | null, rowCount: number | null}} Result
 * @typedef {[text: string, params?: unknown[]]} Query
 * @typedef {{isolationLevel?: 'ReadCommitted' | 'RepeatableRead' | 'Serializable', readOnly?: boolean, deferrable?: boolean}} Modes
 * @typedef {object} Transport
 * @property {(text: string, params?: unknown[], arrayMode?: boolean) => Promise<Result>} query
 * @property {(queries: Query[], modes?: Modes) => Promise<Result[]>} batch runs them as one transaction
 * @property {(text: string, signal: AbortSignal) => Promise<unknown>} abortable closes the query's connection at the signal
 */

const isQuire = configureServerless()
const { neon, neonConfig } = load('@neondatabase/serverless')
const { Client, Pool } = load(isQuire ? '@neondatabase/serverless' : 'pg')

const POLL_MS = 50
// Without this, PostgreSQL does not notice that the client of a running statement has left.
const NOTICE_LEAVING = isQuire ? undefined : '-c client_connection_check_interval=100'

/** @type {[type: string, value: unknown][]} */
const VALUES = [
  ['bool', true],
  ['int2', -32768],
  ['int4', 2147483647],
  ['int8', 9007199254740993n],
  ['float4', 1.5],
  ['float8', NaN],
  ['float8', -Infinity],
  ['numeric(20, 4)', '1234567890123456.789'],
  ['text', 'é "quoted" \\ \n\t\u0001 😀'],
  ['text', ''],
  ['text', null],
  ['varchar(10)', "it's"],
  ['char(4)', 'ab'],
  ['bytea', Buffer.from([0, 92, 255])],
  ['uuid', 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'],
  ['date', '2024-02-29'],
  ['time', '23:59:59.5'],
  ['timestamp', '2024-02-29 12:34:56.789'],
  ['timestamptz', new Date('2024-02-29T12:34:56.789Z')],
  ['interval', '1 year 2 mons 3 days 04:05:06'],
  ['json', { b: [1, null], a: 'é' }],
  ['jsonb', { b: [1, null], a: 'é' }],
  ['inet', '127.0.0.1/8'],
  ['int4range', '[1,5]'],
  ['int4[]', [1, null, 3]],
  ['text[]', ['a,b', '"', 'NULL', null]],
]

/** @param {string} url */
function newPool(url) {
  return new Pool({ connectionString: url, max: 4 }).on('error', console.error)
}

/**
 * Calls a function with a pool of its own, while one of the driver's options has another value.
 * @param {'pipelineConnect' | 'coalesceWrites' | 'poolQueryViaFetch'} option
 * @param {boolean} value
 * @param {(pool: any) => Promise<void>} use
 */
async function withOption(option, value, use) {
  const before = neonConfig[option]
  neonConfig[option] = value
  const pool = newPool(databaseUrl())
  try {
    await use(pool)
  } finally {
    neonConfig[option] = before
    await pool.end()
  }
}

/** @param {Modes} modes */
function beginStatement({ isolationLevel = 'ReadCommitted', readOnly = false, deferrable = false }) {
  const level = isolationLevel.replace(/\B(?=[A-Z])/, ' ')
  return `BEGIN ISOLATION LEVEL ${level}, ${readOnly ? 'READ ONLY' : 'READ WRITE'}, ${deferrable ? '' : 'NOT '}DEFERRABLE`
}

/**
 * @param {string} url
 * @returns {Transport}
 */
function overPool(url) {
  const pool = newPool(url)
  return {
    query: (text, values, arrayMode) => pool.query({ text, values, rowMode: arrayMode ? 'array' : undefined }),
    async batch(queries, modes = {}) {
      const client = await pool.connect()
      try {
        await client.query(beginStatement(modes))
        const results = []
        for (const [text, values] of queries) results.push(await client.query(text, values))
        await client.query('COMMIT')
        return results
      } catch (error) {
        await client.query('ROLLBACK')
        throw error
      } finally {
        client.release()
      }
    },
    async abortable(text, signal) {
      const client = new Client({ connectionString: url, options: NOTICE_LEAVING }).on('error', console.error)
      await client.connect()
      signal.addEventListener('abort', () => client.end())
      return client.query(text)
    },
  }
}

/**
 * @param {string} url
 * @returns {Transport}
 */
function overHttp(url) {
  const sql = neon(url, { fullResults: true })
  return {
    query: async (text, params, arrayMode) => sql.query(text, params, { arrayMode }),
    batch: (queries, modes) => sql.transaction(queries.map(([text, params]) => sql.query(text, params)), modes),
    abortable: async (text, signal) => sql.query(text, [], { fetchOptions: { signal } }),
  }
}

/**
 * Leaves out of a result what differs between two servers: the ids of tables.
 * @param {Result} result
 */
function portable({ command, rowCount, rows, fields }) {
  const columns = fields.map((field) => [field.name, field.dataTypeID, field.dataTypeSize, field.dataTypeModifier, field.format])
  return { command, rowCount, rows, columns }
}

/**
 * Returns some fields of the error with which a query must fail.
 * @param {Promise<unknown>} query
 * @param {...string} names
 */
function errorFields(query, ...names) {
  return query.then(
    () => assert.fail('the query has succeeded'),
    (error) => Object.fromEntries(['severity', 'code', ...names].map((name) => [name, error[name]])),
  )
}

/**
 * @param {string} name of the transport, and of its table
 * @param {(url: string) => Transport} open
 */
function commonChecks(name, open) {
  const { query, batch, abortable } = open(databaseUrl())
  const table = `${name}_notes`
  const insert = `INSERT INTO ${table} VALUES ($1, $2)`
  const ids = async () => (await query(`SELECT id FROM ${table} ORDER BY id`)).rows.map(({ id }) => id)
  return labelled(name, {
    async 'commands and counts'() {
      return answerOf([
        await query(`CREATE TABLE ${table} (id int PRIMARY KEY, note varchar(20) NOT NULL CHECK (note <> ''))`),
        await query(`${insert}, (2, 'two'), (3, 'three')`, [1, 'one']),
        await query(`UPDATE ${table} SET note = upper(note) WHERE id = $1 RETURNING *`, [2]),
        await query(`DELETE FROM ${table} WHERE id > $1`, [2]),
        await query(`SELECT * FROM ${table} WHERE id = $1`, [7]),
        await query(`SELECT FROM ${table}`),
        await query(''),
      ].map(portable))
    },
    async 'values as parameters'() {
      const results = []
      for (const [type, value] of VALUES) results.push(await query(`SELECT $1::${type} AS value`, [value]))
      return answerOf(results.map(({ rows, fields }) => [fields[0].dataTypeID, rows]))
    },
    async 'values in a table'() {
      await query(`CREATE TABLE ${name}_values (${VALUES.map(([type], n) => `c${n} ${type}`)})`)
      await query(`INSERT INTO ${name}_values VALUES (${VALUES.map((_, n) => `$${n + 1}`)})`, VALUES.map(([, value]) => value))
      return answerOf(portable(await query(`SELECT * FROM ${name}_values`)))
    },
    async 'rows as arrays'() {
      assert.deepEqual((await query('SELECT $1::int AS a, NULL::text AS a, true AS b', [1], true)).rows, [[1, null, true]])
    },
    async 'a large parameter and many rows'() {
      const text = 'é"'.repeat(1 << 20)
      assert.ok((await query('SELECT $1::text AS text', [text])).rows[0].text === text, 'another text has come back')
      const { rows } = await query('SELECT n FROM generate_series(1, $1::int) n ORDER BY n', [50_000])
      assert.deepEqual([rows.length, rows.at(-1)], [50_000, { n: 50_000 }])
    },
    async 'queries at once'() {
      const numbers = Array.from({ length: 20 }, (_, n) => n)
      const results = await Promise.all(numbers.map((n) => query('SELECT $1::int AS n', [n])))
      assert.deepEqual(results.map(({ rows }) => rows[0].n), numbers)
    },
    async 'the fields of errors'() {
      const raise = "DO $$ BEGIN RAISE 'no' USING ERRCODE = '22023', DETAIL = 'why', HINT = 'how'; END $$"
      return answerOf([
        await errorFields(query(insert, [1, 'again']), 'message', 'detail', 'schema', 'table', 'constraint'),
        await errorFields(query(insert, [4, null]), 'message', 'table', 'column'),
        await errorFields(query(insert, [4, '']), 'message', 'table', 'constraint'),
        await errorFields(query(insert, ['four', 'four']), 'message'),
        await errorFields(query('SELECT 1 + FROM'), 'position'),
        await errorFields(query(raise), 'message', 'detail', 'hint'),
      ])
    },
    async 'a transaction commits'() {
      const results = await batch([[insert, [5, 'five']], [`SELECT * FROM ${table} ORDER BY id`]])
      assert.deepEqual(await ids(), [1, 2, 5])
      return answerOf(results.map(portable))
    },
    async 'a transaction fails as a whole'() {
      await assert.rejects(batch([[insert, [6, 'six']], [insert, [1, 'again']], [insert, [7, 'seven']]]), { code: '23505' })
      assert.deepEqual(await ids(), [1, 2, 5])
    },
    async 'a deferred constraint fails at the commit'() {
      await query(`CREATE TABLE ${name}_tags (note int REFERENCES ${table} DEFERRABLE INITIALLY DEFERRED)`)
      await assert.rejects(batch([[`INSERT INTO ${name}_tags VALUES (8)`]]), { code: '23503' })
      await batch([[`INSERT INTO ${name}_tags VALUES (8)`], [insert, [8, 'eight']]])
    },
    async 'the modes of a transaction'() {
      const settings = ['isolation', 'read_only', 'deferrable'].map((mode) => `current_setting('transaction_${mode}') AS ${mode}_mode`)
      const shown = async (/** @type {Modes} */ modes) => Object.values((await batch([[`SELECT ${settings}`]], modes))[0].rows[0])
      assert.deepEqual(await shown({ isolationLevel: 'RepeatableRead' }), ['repeatable read', 'off', 'off'])
      assert.deepEqual(await shown({ isolationLevel: 'Serializable', readOnly: true, deferrable: true }), ['serializable', 'on', 'on'])
      assert.deepEqual(await shown({}), ['read committed', 'off', 'off'])
      await assert.rejects(batch([[insert, [9, 'nine']]], { readOnly: true }), { code: '25006' })
    },
    async 'a client that leaves ends its statement'() {
      const text = `SELECT pg_sleep(600) AS ${name}`
      const isRunning = async () => (await query("SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = $1", [text])).rowCount
      const leaving = new globalThis.AbortController()
      const failed = assert.rejects(abortable(text, leaving.signal))
      while (!(await isRunning())) await sleep(POLL_MS)
      leaving.abort()
      await failed
      while (await isRunning()) await sleep(POLL_MS)
    },
    async 'a wrong password'() {
      await assert.rejects(open(databaseUrl('wrong')).query('SELECT 1'), { code: '28P01' })
    },
  })
}

/** @param {any} pool */
async function selectOne(pool) {
  const result = await pool.query('SELECT $1::int AS n', [1])
  assert.deepEqual(result.rows, [{ n: 1 }])
  return result
}

await run({
  ...commonChecks('http', isQuire ? overHttp : overPool),
  'http: poolQueryViaFetch': () =>
    withOption('poolQueryViaFetch', true, async (pool) => assert.equal((await selectOne(pool)).viaNeonFetch ?? false, isQuire)),
  ...commonChecks('websocket', overPool),
  'websocket: without pipelineConnect': () => withOption('pipelineConnect', false, async (pool) => void (await selectOne(pool))),
  'websocket: without coalesceWrites': () => withOption('coalesceWrites', false, async (pool) => void (await selectOne(pool))),
  async 'websocket: a session keeps its state, and hears notifications'() {
    const client = new Client(databaseUrl())
    await client.connect()
    const heard = new Promise((resolve) => client.once('notification', resolve))
    await client.query("SET app.tenant = 't17'; LISTEN news")
    const prepared = { name: 'tenant', text: "SELECT current_setting('app.tenant') || $1 AS tenant" }
    for (const end of ['a', 'b']) assert.deepEqual((await client.query({ ...prepared, values: [end] })).rows, [{ tenant: `t17${end}` }])
    await overPool(databaseUrl()).query("NOTIFY news, 'hello'")
    assert.partialDeepStrictEqual(await heard, { channel: 'news', payload: 'hello' })
    await client.end()
  },
})
