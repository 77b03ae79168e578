// A table that its reader sorts.

import { h, redraw } from './dom.js'
import { count, UNKNOWN } from './format.js'

/** @typedef {import('./api.js').Row} Row */
/** @typedef {import('./dom.js').Child} Child */

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {string} [by] the view's column that it sorts by, and shows unless it has `cell`
 * @property {(row: Row) => Child} [cell]
 * @property {'number' | 'wide' | 'wide definition'} [kind]
 */

/** More rows than these make a refresh slow, and nobody reads them: sorting and filters find the others. */
const ROWS_MAX = 200

const TEXT_ORDER = new Intl.Collator('en', { numeric: true })

/**
 * A column of numbers.
 * @param {string} title
 * @param {string} by
 * @returns {Column}
 */
export function numbers(title, by, format = count) {
  return { title, by, kind: 'number', cell: (row) => format(row[by]) }
}

/**
 * A table that scrolls sideways where it must, also by keyboard.
 * @param {Child[]} headers
 * @param {Child[]} rows
 */
export function table(headers, rows) {
  return h('div', { class: 'scroll', tabindex: 0 }, h('table', {}, h('thead', {}, h('tr', {}, headers)), h('tbody', {}, rows)))
}

export class Grid {
  /**
   * @param {object} options
   * @param {string[]} options.key the columns that tell rows apart
   * @param {string} options.sortBy
   * @param {boolean} [options.descending]
   * @param {number} [options.rowsAtFirst] how many rows are shown until the reader asks for more
   */
  constructor({ key, sortBy, descending = false, rowsAtFirst = ROWS_MAX }) {
    this.rowsShown = rowsAtFirst
    this.key = key
    this.sortBy = sortBy
    this.descending = descending
  }

  /**
   * @param {Column[]} columns
   * @param {Row[]} rows
   * @param {Child} otherwise what stands in place of no rows
   */
  draw(columns, rows, otherwise) {
    if (rows.length === 0) return otherwise
    const lines = this.#sorted(columns, rows).slice(0, this.rowsShown).map((row) => this.#line(columns, row))
    const onclick = () => {
      this.rowsShown = ROWS_MAX
      redraw()
    }
    const more = this.rowsShown < ROWS_MAX && h('button', { class: 'small', onclick }, 'Show more')
    const rest = rows.length > lines.length && h('p', { class: 'footnote' }, `The first ${lines.length} of ${count(rows.length)}.`, more)
    return h('div', {}, table(columns.map((column) => this.#header(column)), lines), rest)
  }

  /**
   * Rows without a value come last in both directions.
   * @param {Column[]} columns
   * @param {Row[]} rows
   */
  #sorted(columns, rows) {
    const by = this.sortBy
    const isNumber = columns.find((column) => column.by === by)?.kind === 'number'
    /** @type {(a: Row, b: Row) => number} */
    const compare = isNumber ? (a, b) => Number(a[by]) - Number(b[by]) : (a, b) => TEXT_ORDER.compare(a[by] ?? '', b[by] ?? '')
    const sign = this.descending ? -1 : 1
    const keyed = rows.map((row) => ({ row, key: this.#keyOf(row), lacksValue: Number((row[by] ?? null) === null) }))
    keyed.sort((a, b) => a.lacksValue - b.lacksValue || sign * compare(a.row, b.row) || TEXT_ORDER.compare(a.key, b.key))
    return keyed.map(({ row }) => row)
  }

  /** @param {Row} row */
  #keyOf(row) {
    return JSON.stringify(this.key.map((column) => row[column]))
  }

  /** @param {Column} column */
  #header({ title, by, kind }) {
    if (!by) return h('th', { scope: 'col', class: kind }, title)
    const onclick = () => {
      this.descending = by === this.sortBy ? !this.descending : kind === 'number'
      this.sortBy = by
      redraw()
    }
    const order = by === this.sortBy && (this.descending ? 'descending' : 'ascending')
    return h('th', { scope: 'col', class: kind, 'aria-sort': order }, h('button', { type: 'button', onclick }, title))
  }

  /**
   * @param {Column[]} columns
   * @param {Row} row
   */
  #line(columns, row) {
    const cells = columns.map(({ by, cell, kind }) => h('td', { class: kind }, cell ? cell(row) : (row[by ?? ''] ?? UNKNOWN)))
    return h('tr', { 'data-key': this.#keyOf(row) }, cells)
  }
}
