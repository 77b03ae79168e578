// Numbers and times as people read them. The server sends PostgreSQL's text.

/** @typedef {string | number | null | undefined} Amount */

export const UNKNOWN = '–'

/**
 * @param {(value: number) => string} format
 * @returns {(amount: Amount) => string}
 */
function orUnknown(format) {
  return (amount) => (amount === null || amount === undefined || !Number.isFinite(Number(amount)) ? UNKNOWN : format(Number(amount)))
}

const WHOLE = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 })
const ROUGH = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 })

export const count = orUnknown(WHOLE.format)
export const rough = orUnknown((value) => (value < 1000 ? ROUGH.format(Math.round(value * 100) / 100) : WHOLE.format(value)))
export const percent = orUnknown((share) => `${Math.round(share * 1000) / 10} %`)

export const bytes = orUnknown((value) => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1)
  return `${rough(value / 1024 ** power)} ${units[power]}`
})

/** Of milliseconds. */
export const duration = orUnknown((ms) => {
  if (ms < 1000) return `${rough(Math.max(ms, 0))} ms`
  if (ms < 120_000) return `${rough(ms / 1000)} s`
  if (ms < 7_200_000) return `${rough(ms / 60_000)} min`
  return ms < 172_800_000 ? `${rough(ms / 3_600_000)} h` : `${rough(ms / 86_400_000)} days`
})

/**
 * @param {number} number
 * @param {string} one
 */
export function counted(number, one, many = `${one}s`) {
  return `${count(number)} ${number === 1 ? one : many}`
}

/**
 * Milliseconds since 1970.
 * @param {string | null} text such as `2026-12-31 06:00:00.5+00`
 */
export function instant(text) {
  return Date.parse((text ?? '').replace(' ', 'T').replace(/([+-]\d\d)$/, '$1:00'))
}

/**
 * The time of day in the browser's zone.
 * @param {number} ms since 1970
 */
export function clock(ms) {
  return new Date(ms).toTimeString().slice(0, 8)
}

/**
 * Day and time in the browser's zone.
 * @param {string | null} text
 */
export function moment(text) {
  const ms = instant(text)
  return Number.isNaN(ms) ? UNKNOWN : `${new Date(ms).toLocaleDateString('en-US', { month: 'short', day: 'numeric' })}, ${clock(ms)}`
}

/**
 * @param {import('./api.js').Row[]} rows
 * @param {string} column
 */
export function sum(rows, column) {
  return rows.reduce((total, row) => total + Number(row[column]), 0)
}

/**
 * The share of pages that were found in memory; NaN if none was asked for.
 * @param {import('./api.js').Row[]} rows
 */
export function hitShare(rows) {
  return sum(rows, 'pages_hit') / (sum(rows, 'pages_hit') + sum(rows, 'pages_read'))
}
