// `URL CLIENT CLIENTS JOBS`: starts pg-boss, sends JOBS jobs, and works until all clients' jobs are done.

import console from 'node:console'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { PgBoss } from 'pg-boss'

const POLL_MS = 500

const [client, clients, jobs] = process.argv.slice(3).map(Number)
// The intervals are short, so that the supervisor runs beside the workers.
const boss = new PgBoss({
  connectionString: process.argv[2],
  max: 4,
  connectionTimeoutMillis: 120_000,
  superviseIntervalSeconds: 2,
  monitorIntervalSeconds: 2,
  maintenanceIntervalSeconds: 2,
})
boss.on('error', (error) => console.error('ERROR', error))
boss.on('warning', (warning) => console.error('WARNING', warning))

/**
 * Waits until a table has so many rows.
 * @param {number} count
 * @param {string} rows a table and a condition
 */
async function waitFor(count, rows) {
  while ((await boss.getDb().executeSql(`SELECT 1 FROM ${rows}`)).rows.length < count) await sleep(POLL_MS)
}

/** @param {import('pg-boss').Job<{number: number}>[]} batch */
async function work([{ data, retryCount }]) {
  if (data.number % 5 === 0 && retryCount === 0) throw new Error('the first attempt fails on purpose')
  console.log(`ran ${data.number}`)
  return data
}

await boss.start()
await boss.createQueue('work', { retryLimit: 1 })
await boss.createQueue('single', { policy: 'exclusive', partition: true })
await boss.createQueue('ready')
await boss.work('work', { pollingIntervalSeconds: 0.5 }, work)

// All workers compete from the first job on.
await boss.send('ready')
await waitFor(clients, "pgboss.job WHERE name = 'ready'")
await boss.send('single')
const data = Array.from({ length: jobs }, (_, index) => ({ number: client * jobs + index }))
await boss.insert('work', data.slice(0, jobs / 2).map((one) => ({ data: one })))
for (const one of data.slice(jobs / 2)) await boss.send('work', one)

await waitFor(clients * jobs, "pgboss.job WHERE name = 'work' AND state IN ('completed', 'failed')")
await boss.supervise()
await waitFor(1, "pgboss.queue WHERE name = 'single' AND queued_count > 0")
await boss.stop()
