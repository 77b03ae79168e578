// `URL migrate` installs pg-boss's schema and a queue. `URL send` sends jobs, and `URL work` runs them, each until SIGTERM.
// It prints `sent NUMBER` or `ran NUMBER` for each job, and nothing else unless something goes wrong.

import console from 'node:console'
import { once } from 'node:events'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { PgBoss } from 'pg-boss'

const SEND_PAUSE_MS = 100
const JOB_MS = 50
const PATIENCE_MS = 120_000

const [url, role] = process.argv.slice(2)
// A worker asks every second whether its session still listens, and reports an error if it does not.
const boss = new PgBoss({
  connectionString: url,
  max: 4,
  connectionTimeoutMillis: PATIENCE_MS,
  superviseIntervalSeconds: 2,
  monitorIntervalSeconds: 2,
  useListenNotify: role === 'work',
  notifyHeartbeatIntervalMs: 1000,
  notifyHeartbeatTimeoutMs: PATIENCE_MS,
})
boss.on('error', (error) => console.error('ERROR', error))
boss.on('warning', (warning) => console.error('WARNING', warning))

let isStopped = false
const stopped = once(process, 'SIGTERM').then(() => (isStopped = true))

/** @param {import('pg-boss').Job<{number: number}>[]} batch */
async function work(batch) {
  for (const { data } of batch) console.log(`ran ${data.number}`)
  await sleep(JOB_MS)
}

await boss.start()
if (role === 'migrate') {
  await boss.createQueue('work', { retryLimit: 0, notify: true })
} else if (role === 'work') {
  await boss.work('work', { batchSize: 10, burstWhenBatchFull: true, notifyPollingIntervalSeconds: 5 }, work)
  await stopped
} else {
  for (let number = 0; !isStopped; number++) {
    await boss.send('work', { number })
    console.log(`sent ${number}`)
    await sleep(SEND_PAUSE_MS)
  }
}
await boss.stop()
