// Where the console begins: the frame around the pages, which of them the address means, and their refresh.

import { activity } from './activity.js'
import { currentLogin, logOut, problemOf } from './api.js'
import { cluster } from './cluster.js'
import { h, redraw, show } from './dom.js'
import { clock } from './format.js'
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
  { name: 'activity', title: 'Activity', open: activity },
  { name: 'statements', title: 'Statements', open: statements },
  { name: 'profiles', title: 'Profiles', open: profiles },
  { name: 'sql', title: 'SQL', open: sql },
  { name: 'tables', title: 'Tables', open: tables },
]

/** How soon a page that could not be loaded is tried again. */
const RETRY_MS = 5000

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
 * @param {string} current a page's name
 * @param {boolean} isLive whether the page refreshes, and could when it last tried
 */
function drawHeader(current, isLive) {
  const login = currentLogin()
  const links = PAGES.map(({ name, title }) => h('a', { href: address(name), 'aria-current': name === current && 'page' }, title))
  const pause = { class: isPaused ? 'live paused' : 'live', title: isPaused ? 'Refresh again' : 'Stop refreshing', onclick: switchPause }
  return h(
    'header',
    {},
    h('span', { class: 'brand' }, h('img', { src: 'icon.svg', alt: '' }), 'Quire'),
    h('nav', { 'aria-label': 'Pages' }, links),
    h(
      'div',
      { class: 'account' },
      isLive && h('button', { ...pause, 'data-key': 'pause' }, isPaused ? 'Paused' : 'Live'),
      h('button', { onclick: switchTheme }, isDark() ? 'Light theme' : 'Dark theme'),
      h('span', { title: 'Role and database' }, h('b', {}, login?.user), ` on ${login?.database}`),
      h('button', { onclick: logOut }, 'Log out'),
    ),
  )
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
  if (!currentLogin()) return showLogin(visit)
  const [wanted, ...parts] = route()
  const { name, title, open } = PAGES.find((page) => page.name === wanted) ?? PAGES[0]
  const page = open(parts)
  /** @type {{draw: () => import('./dom.js').Child[], at: number} | null} */
  let loaded = null
  /** @type {import('./api.js').Problem | null} */
  let problem = null

  const drawProblem = () => problem && alert(problem, h('p', {}, loaded && `This is the state of ${clock(loaded.at)}. `, 'The console keeps trying.'))
  const drawContent = () => loaded?.draw() ?? [!problem && h('div', { class: 'loading' }, empty('Loading…'))]
  document.title = `${title} · Quire`
  show(() => [drawHeader(name, page.refreshMs !== undefined && !problem), h('main', { 'data-key': number }, drawProblem(), drawContent())])
  scrollTo(0, 0)

  while (number === visits) {
    try {
      loaded = { draw: await page.load(), at: Date.now() }
      problem = null
    } catch (error) {
      problem = problemOf(error)
    }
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
