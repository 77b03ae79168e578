// Where the console begins: the frame around the pages, which of them the address means, and their refresh.

import { activity } from './activity.js'
import { abandonViews, currentLogin, logOut, problemOf } from './api.js'
import { cluster } from './cluster.js'
import { databases } from './databases.js'
import { h, redraw, show } from './dom.js'
import { events } from './events.js'
import { clock, duration } from './format.js'
import { outage, readOnlyReason, storeOutage, watchHealth } from './health.js'
import { history } from './history.js'
import { jobs } from './jobs.js'
import { showLogin } from './login.js'
import { address, alert, empty } from './parts.js'
import { profiles } from './profiles.js'
import { sql } from './sql.js'
import { statements } from './statements.js'
import { tables } from './tables.js'

/** @typedef {import('./parts.js').Page} Page */

/** @type {{name: string, title: string, open: (parts: string[]) => Page}[]} */
const PAGES = [
  { name: 'cluster', title: 'Cluster', open: cluster },
  { name: 'events', title: 'Events', open: events },
  { name: 'activity', title: 'Activity', open: activity },
  { name: 'statements', title: 'Statements', open: statements },
  { name: 'profiles', title: 'Profiles', open: profiles },
  { name: 'sql', title: 'SQL', open: sql },
  { name: 'databases', title: 'Databases', open: databases },
  { name: 'tables', title: 'Tables', open: tables },
  { name: 'history', title: 'History', open: history },
  { name: 'jobs', title: 'Jobs', open: jobs },
]

/** How soon a page that could not be loaded is tried again. */
const RETRY_MS = 5000
/** How late a refresh may be before the page shows the age of its figures. */
const LATE_MS_MAX = 3000

const darkSystem = matchMedia('(prefers-color-scheme: dark)')
let isPaused = false
/** Counts the visits of pages: an earlier one's refresh ends when it finds a later number. */
let visits = 0

function isDark() {
  return (localStorage.getItem('theme') ?? (darkSystem.matches ? 'dark' : 'light')) === 'dark'
}

function applyTheme() {
  document.documentElement.dataset.theme = isDark() ? 'dark' : 'light'
  redraw()
}

function switchTheme() {
  // Who comes back to the system's theme follows the system again.
  if (isDark() === darkSystem.matches) localStorage.setItem('theme', isDark() ? 'light' : 'dark')
  else localStorage.removeItem('theme')
  applyTheme()
}

function switchPause() {
  isPaused = !isPaused
  redraw()
}

/**
 * The header's word on the figures. It is green only while they are fresh and both the database and its object store answer.
 * @param {boolean} refreshes whether the page refreshes by itself
 * @param {boolean} isBehind whether its last refresh has failed or is late
 */
function drawLiveness(refreshes, isBehind) {
  const down = outage()
  if (down) return h('span', { class: 'live down' }, down.word)
  if (!refreshes) return null
  const title = isPaused ? 'Refresh again' : 'Stop refreshing'
  const word = isPaused ? 'Paused' : storeOutage() ? 'Degraded' : isBehind ? 'Delayed' : 'Live'
  return h('button', { class: word === 'Live' ? 'live' : 'live paused', title, onclick: switchPause, 'data-key': 'pause' }, word)
}

/**
 * @param {string} current a page's name
 * @param {import('./dom.js').Child} liveness
 */
function drawHeader(current, liveness) {
  const login = currentLogin()
  const links = PAGES.map(({ name, title }) => h('a', { href: address(name), 'aria-current': name === current && 'page' }, title))
  return h(
    'header',
    {},
    h('span', { class: 'brand' }, h('img', { src: 'icon.svg', alt: '' }), 'Quire'),
    h('nav', { 'aria-label': 'Pages' }, links),
    h(
      'div',
      { class: 'account' },
      liveness,
      h('button', { onclick: switchTheme }, isDark() ? 'Light theme' : 'Dark theme'),
      h('span', { title: 'Role and database' }, h('b', {}, login?.user), ` on ${login?.database}`),
      h('button', { onclick: logOut }, 'Log out'),
    ),
  )
}

function drawStoreOutage() {
  const problem = storeOutage()
  return problem && h('div', { 'data-key': 'store' }, alert(problem))
}

function drawReadOnly() {
  const reason = readOnlyReason()
  return reason && h('p', { class: 'notice warning', 'data-key': 'read-only' }, reason)
}

/** The parts of the address after `#/`; none if it is malformed. */
function route() {
  try {
    return location.hash.slice(2).split('/').map(decodeURIComponent)
  } catch {
    return []
  }
}

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

/** Shows the page of the address, and keeps it fresh until the next visit. */
async function visit() {
  const number = ++visits
  abandonViews()
  if (!currentLogin()) return showLogin(visit)
  const [wanted, ...parts] = route()
  const { name, title, open } = PAGES.find((page) => page.name === wanted) ?? PAGES[0]
  const page = open(parts)
  /** @type {{draw: () => import('./dom.js').Child[], at: number} | null} */
  let loaded = null
  /** @type {import('./api.js').Problem | null} */
  let problem = null
  /** When the refresh that is under way began. */
  let askedAt = Infinity

  const isLate = () => Date.now() - askedAt > LATE_MS_MAX
  const refreshes = page.refreshMs !== undefined
  function drawProblem() {
    const ageMs = loaded ? Math.round((Date.now() - loaded.at) / 1000) * 1000 : 0
    const age = refreshes && loaded && `The figures are from ${clock(loaded.at)}, ${duration(ageMs)} ago. `
    const shown = outage()?.problem ?? problem
    if (shown) return alert(shown, h('p', {}, age, 'The console keeps trying.'))
    return age && isLate() && h('p', { class: 'notice warning', 'data-key': 'age' }, age, 'The server is slow to send newer ones.')
  }
  const drawContent = () => loaded?.draw() ?? [!problem && h('div', { class: 'loading' }, empty('Loading…'))]
  document.title = `${title} · Quire`
  show(() => [
    drawHeader(name, drawLiveness(refreshes, problem !== null || isLate())),
    h('main', { 'data-key': number }, drawProblem(), drawStoreOutage(), drawReadOnly(), drawContent()),
  ])
  scrollTo(0, 0)
  const ageing = setInterval(() => {
    if (number !== visits) clearInterval(ageing)
    else if (problem || outage() || isLate()) redraw()
  }, 500)

  while (number === visits) {
    askedAt = Date.now()
    try {
      loaded = { draw: await page.load(), at: Date.now() }
      problem = null
    } catch (error) {
      problem = problemOf(error)
    }
    askedAt = Infinity
    redraw()
    if (!problem && page.refreshMs === undefined) return
    await sleep(page.refreshMs ?? RETRY_MS)
    while (number === visits && (document.hidden || (isPaused && !problem))) await sleep(250)
  }
}

darkSystem.addEventListener('change', applyTheme)
addEventListener('hashchange', visit)
applyTheme()
visit()
watchHealth()
