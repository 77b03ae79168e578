// The SQL editor. Its state outlives a visit, so that a statement runs on while its author looks at it under Activity.

import { call, currentLogin, problemOf } from './api.js'
import { h, redraw } from './dom.js'
import { counted, duration } from './format.js'
import { table } from './grid.js'
import { address, alert, card, empty, heading } from './parts.js'

/** @typedef {import('./api.js').Problem} Problem */
/** @typedef {import('./api.js').Result} Result */
/** @typedef {{sent: string, results: Result[], notices: string[], error: Problem | null, ms?: number}} Outcome */

/** @type {AbortController | null} */
let running = null
/** @type {Outcome | null} */
let outcome = null

/** Each role has a draft of its own. */
function draftKey() {
  return `draft of ${currentLogin()?.user}`
}

/** @param {string} text */
function keepDraft(text) {
  sessionStorage.setItem(draftKey(), text)
}

/** @param {string} text */
export function openInEditor(text) {
  keepDraft(text)
  outcome = null
  location.hash = address('sql')
}

/** The selection, or else all of the text. */
function chosenText() {
  const { value, selectionStart, selectionEnd } = /** @type {HTMLTextAreaElement} */ (document.querySelector('textarea'))
  return value.slice(selectionStart, selectionEnd).trim() || value.trim()
}

/**
 * @param {string} sent
 * @param {Problem} error
 * @returns {Outcome}
 */
function failed(sent, error) {
  return { sent, results: [], notices: [], error }
}

/** @param {string} sent */
async function run(sent) {
  if (running || !sent) return
  running = new AbortController()
  outcome = null
  redraw()
  try {
    outcome = { sent, ...(await call('sql', { sql: sent }, running.signal)) }
  } catch (error) {
    const problem = running.signal.aborted ? { message: 'Stopped.' } : problemOf(error)
    outcome = failed(sent, problem.code ? problem : { ...problem, hint: 'What had committed by then stays committed.' })
  }
  running = null
  redraw()
}

function explain() {
  const text = chosenText().replace(/[\s;]+$/, '')
  // EXPLAIN covers the first statement only: any other would run. Refusing each semicolon needs no parser.
  if (!text.includes(';')) return run(text && `EXPLAIN ${text}`)
  outcome = failed(text, { message: 'Explain takes one statement.', hint: 'Select it, or write EXPLAIN before it and run it.' })
  redraw()
}

/**
 * The line that an error points at, with a mark below the place.
 * @param {string} sent
 * @param {number} position in characters, from 1
 */
function drawPlace(sent, position) {
  const before = [...sent].slice(0, position - 1).join('').split('\n')
  const label = `line ${before.length}: `
  return h('pre', {}, `${label}${sent.split('\n')[before.length - 1]}\n${(label + before[before.length - 1]).replace(/[^\t]/gu, ' ')}^`)
}

/**
 * @param {Result} result
 * @param {string} title
 */
function drawResult({ columns, rows, tag, is_cut: isCut }, title) {
  if (columns.length === 0) return h('p', { class: 'notice' }, tag)
  if (columns.length === 1 && columns[0] === 'QUERY PLAN') return card('Plan', h('pre', { class: 'unwrapped', tabindex: 0 }, rows.join('\n')))
  const kinds = columns.map((_, index) => rows.length > 0 && rows.every((row) => /^-?[\d.]+(e[+-]?\d+)?$/.test(row[index] ?? '0')) && 'number')
  const headers = columns.map((name, index) => h('th', { scope: 'col', class: kinds[index] }, name))
  const lines = rows.map((row) => h('tr', {}, row.map((value, index) => h('td', { class: kinds[index] }, value ?? h('i', { class: 'faint' }, 'NULL')))))
  const size = isCut ? `Only the first ${counted(rows.length, 'row')} are shown.` : counted(rows.length, 'row')
  return card(title, h('div', { class: 'result' }, table(headers, lines)), h('p', { class: 'footnote' }, size))
}

/** @param {Outcome} outcome */
function drawOutcome({ sent, results, notices, error }) {
  return [
    error && alert(error, Number(error.position) > 0 && drawPlace(sent, Number(error.position))),
    ...notices.map((notice) => h('p', { class: 'notice' }, notice)),
    ...results.map((result, index) => drawResult(result, results.length > 1 ? `Result ${index + 1}` : 'Result')),
  ]
}

function drawEditor() {
  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    run(chosenText())
  }
  /** @param {{target: HTMLTextAreaElement}} event */
  const oninput = ({ target }) => keepDraft(target.value)
  const area = { 'aria-label': 'SQL', placeholder: 'SELECT * FROM quire_nodes', spellcheck: 'false', autocapitalize: 'off', onkeydown, oninput }
  const state = running ? 'Running…' : outcome?.ms !== undefined && `Took ${duration(outcome.ms)}`
  const controls = h(
    'div',
    { class: 'controls' },
    h('button', { class: 'primary', disabled: running !== null, onclick: () => run(chosenText()) }, 'Run'),
    h('button', { disabled: running !== null, onclick: explain }, 'Explain'),
    h('button', { disabled: running === null, onclick: () => running?.abort() }, 'Stop'),
    h('span', { role: 'status' }, state),
    h('span', { class: 'faint keys' }, h('kbd', {}, 'Ctrl'), ' ', h('kbd', {}, 'Enter'), ' runs the selection, or all'),
  )
  return h('div', { class: 'card editor' }, h('textarea', area, sessionStorage.getItem(draftKey())), controls)
}

/** @returns {import('./parts.js').Page} */
export function sql() {
  const draw = () => [
    heading('SQL', 'Each run is a session of its own: settings and open transactions end with it.'),
    drawEditor(),
    ...(outcome ? drawOutcome(outcome) : [!running && card('Result', empty('Nothing has run yet', 'Rows and plans appear here.'))]),
  ]
  return { load: async () => draw }
}
