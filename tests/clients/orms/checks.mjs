// Runs named checks one after the other, each reported as a line of JSON. The packages are those of the current directory.

import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import process from 'node:process'
import { clearTimeout, setTimeout } from 'node:timers'
import tls from 'node:tls'

export const require = createRequire(`${process.cwd()}/`)
// For files with types: tsc follows a call of `require`, and the packages are not installed where it runs.
export const load = require

/**
 * A check fails by throwing. One that returns an answer must also give on Quire the answer that it gives on PostgreSQL.
 * @typedef {() => Promise<void | {answer: string}>} Check
 */

// One that does not end must not hold up the others.
const CHECK_MS_MAX = 60_000

/** @param {Check} check */
function inTime(check) {
  /** @type {NodeJS.Timeout | undefined} */
  let timer
  /** @type {Promise<never>} */
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error('still running after a minute')), CHECK_MS_MAX)
  })
  return Promise.race([check(), late]).finally(() => clearTimeout(timer))
}

/**
 * Makes a check's answer of a value. It keeps apart what JSON would confuse: dates and texts, NaN and null.
 * @param {unknown} value
 */
export function answerOf(value) {
  const answer = JSON.stringify(value, function (key, converted) {
    if (this[key] instanceof Date) return { date: converted }
    const isJson = typeof converted === 'number' ? Number.isFinite(converted) : typeof converted !== 'bigint'
    return isJson ? converted : { [typeof converted]: String(converted) }
  })
  return { answer }
}

/**
 * Returns the URL of the server's database.
 * @param {string} password
 */
export function databaseUrl(password = process.env.PGPASSWORD ?? '') {
  const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env
  return `postgresql://${PGUSER}:${encodeURIComponent(password)}@${PGHOST}:${PGPORT}/${PGDATABASE}`
}

/** Points Neon's serverless driver at the server's port for SQL over HTTP. Returns false on PostgreSQL, which has none. */
export function configureServerless() {
  const { PGHOST, PGSSLROOTCERT = '', SQL_HTTP_PORT } = process.env
  if (!SQL_HTTP_PORT) return false
  const { neonConfig } = load('@neondatabase/serverless')
  tls.setDefaultCACertificates([readFileSync(PGSSLROOTCERT, 'utf8')])
  neonConfig.fetchEndpoint = `https://${PGHOST}:${SQL_HTTP_PORT}/sql`
  neonConfig.wsProxy = () => `${PGHOST}:${SQL_HTTP_PORT}/v2`
  return true
}

/**
 * Puts a label before the name of each check.
 * @param {string} label
 * @param {Record<string, Check>} checks
 */
export function labelled(label, checks) {
  return Object.fromEntries(Object.entries(checks).map(([name, check]) => [`${label}: ${name}`, check]))
}

/** @param {Record<string, Check>} checks */
export async function run(checks) {
  for (const [test, check] of Object.entries(checks)) {
    let error = null
    let answer
    try {
      answer = (await inTime(check))?.answer
    } catch (thrown) {
      error = String((thrown instanceof Error && thrown.stack) || thrown)
    }
    process.stdout.write(`\n${JSON.stringify({ test, error, answer })}\n`)
  }
  process.exit(0)
}
