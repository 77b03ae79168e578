// Two programs migrate one database at once, each by another compute node: one does it while the other waits, or is told that somebody does.

import assert from 'node:assert/strict'
import { require, run } from './checks.mjs'

const { Kysely, PostgresDialect, sql } = require('kysely')
const { Migrator } = require('kysely/migration')
const pg = require('pg')

const PORTS = [process.env.PGPORT, process.env.SECOND_PORT].map(Number)
// Long enough for the other to come while it runs.
const WORK = sql`SELECT pg_sleep(1)`

await run({
  async 'Kysely: one waits for the other'() {
    const begun = []
    const up = (port) => async (db) => {
      begun.push(port)
      await WORK.execute(db)
      await db.schema.createTable('made_once').addColumn('id', 'integer').execute()
    }
    const migrate = async (port) => {
      const db = new Kysely({ dialect: new PostgresDialect({ pool: new pg.Pool({ port }) }) })
      const provider = { getMigrations: async () => ({ '1_first': { up: up(port) } }) }
      const { error, results } = await new Migrator({ db, provider }).migrateToLatest()
      await db.destroy()
      assert.ifError(error)
      return results.length
    }
    const done = await Promise.all(PORTS.map(migrate))
    assert.deepEqual(done.sort(), [0, 1])
    assert.equal(begun.length, 1)
  },
  async 'Prisma, Flyway: pg_advisory_lock of the second waits until the first has gone'() {
    const [first, second] = PORTS.map((port) => new pg.Client({ port }))
    await Promise.all([first.connect(), second.connect()])
    await first.query('SELECT pg_advisory_lock(72707369)')
    const order = []
    const waiting = second.query('SELECT pg_advisory_lock(72707369)').then(() => order.push('second'))
    await first.query('SELECT pg_sleep(0.5)')
    order.push('first')
    await first.end()
    await waiting
    await second.end()
    assert.deepEqual(order, ['first', 'second'])
  },
  async 'Rails: pg_try_advisory_lock says that somebody migrates'() {
    const clients = PORTS.map((port) => new pg.Client({ port }))
    await Promise.all(clients.map((client) => client.connect()))
    const got = await Promise.all(clients.map(async (client) => (await client.query('SELECT pg_try_advisory_lock(2053462845) AS got')).rows[0].got))
    await Promise.all(clients.map((client) => client.end()))
    assert.deepEqual(got.sort(), [false, true])
  },
})
