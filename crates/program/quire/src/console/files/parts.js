// What several pages are made of.

import { h, redraw, svg } from './dom.js'

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {'good' | 'warning' | 'bad' | 'busy' | 'plain'} Tone */

/**
 * A page for one visit. `load` fetches, and gives the function that draws what it has fetched.
 * @typedef {{load: () => Promise<() => Child[]>, refreshMs?: number}} Page
 */

/** @param {(string | null)[]} parts a page's name and its arguments */
export function address(...parts) {
  return `#/${parts.map((part) => encodeURIComponent(part ?? '')).join('/')}`
}

/**
 * @param {Child} title
 * @param {Child} explanation
 * @param {Child[]} controls
 */
export function heading(title, explanation, ...controls) {
  return h('div', { class: 'heading' }, h('div', {}, h('h1', {}, title), h('p', {}, explanation)), h('div', { class: 'controls' }, controls))
}

/**
 * @param {string} title
 * @param {Child[]} content
 */
export function card(title, ...content) {
  return h('section', { class: 'card', 'aria-label': title, 'data-key': title }, h('h2', {}, title), content)
}

/** @param {({label: string, value: string, note?: string, tone?: Tone})[]} figures */
export function tiles(...figures) {
  const all = figures.map(({ label, value, note, tone }) =>
    h('div', { class: 'card' }, h('dt', {}, label), h('dd', { class: `figure ${tone ?? ''}` }, value), note && h('dd', {}, note)),
  )
  return h('dl', { class: 'tiles' }, all)
}

/**
 * @param {string | null} text
 * @param {Tone} tone
 */
export function badge(text, tone) {
  return h('span', { class: `badge ${tone}` }, text)
}

/**
 * A figure, and a bar for its share of a whole.
 * @param {string} text
 * @param {number} share
 */
export function meter(text, share) {
  const width = `${(Math.min(share || 0, 1) * 100).toFixed(1)}%`
  return h('span', { class: 'meter' }, text, svg('svg', { 'aria-hidden': 'true' }, svg('rect', { width, height: '100%' })))
}

/**
 * Two lines in one cell.
 * @param {Child} first
 * @param {Child} second
 */
export function stacked(first, second) {
  return h('div', {}, h('div', {}, first), second && h('div', { class: 'faint' }, second))
}

/**
 * The beginning of a statement, for a cell.
 * @param {string | null} text
 * @param {string} [href]
 */
export function excerpt(text, href) {
  return h(href ? 'a' : 'span', { class: 'excerpt', href, title: text }, text)
}

/**
 * @param {string} title
 * @param {Child[]} explanation
 */
export function empty(title, ...explanation) {
  return h('div', { class: 'empty' }, h('strong', {}, title), h('p', {}, explanation))
}

/**
 * @param {import('./api.js').Problem} problem
 * @param {Child[]} more
 */
export function alert({ code, message, detail, hint }, ...more) {
  const first = h('p', {}, h('strong', {}, message), code && h('code', {}, code))
  return h('div', { class: 'alert', role: 'alert', 'data-key': 'alert' }, first, detail && h('p', {}, detail), hint && h('p', {}, hint), more)
}

/**
 * Buttons of which one is pressed.
 * @template T
 * @param {string} label
 * @param {[T, string][]} options
 * @param {T} chosen
 * @param {(value: T) => void} choose
 */
export function choice(label, options, chosen, choose) {
  const buttons = options.map(([value, text]) => {
    const onclick = () => {
      choose(value)
      redraw()
    }
    return h('button', { type: 'button', 'aria-pressed': String(value === chosen), onclick }, text)
  })
  return h('div', { class: 'choice', role: 'group', 'aria-label': label, 'data-key': label }, buttons)
}

/** A search field, and the rows that have its text in one of some columns. */
export class Filter {
  #text = ''

  /**
   * @param {string} label
   * @param {string[]} columns
   */
  constructor(label, columns) {
    this.label = label
    this.columns = columns
  }

  draw() {
    /** @param {{target: HTMLInputElement}} event */
    const oninput = ({ target }) => {
      this.#text = target.value.trim().toLowerCase()
      redraw()
    }
    return h('input', { type: 'search', placeholder: this.label, 'aria-label': this.label, 'data-key': 'filter', oninput })
  }

  /** @param {import('./api.js').Row[]} rows */
  apply(rows) {
    return rows.filter((row) => this.columns.some((column) => (row[column] ?? '').toLowerCase().includes(this.#text)))
  }

  /** @param {Child} otherwise what to say of no rows while nothing is searched for */
  empty(otherwise) {
    return this.#text ? empty('Nothing matches', `No row contains “${this.#text}”.`) : otherwise
  }
}
