// The console in headless Chromium, against a real `quire dev`. scripts/test-console.sh sets QUIRE and CHROMIUM.

import assert from 'node:assert/strict'
import process from 'node:process'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { chromium } from 'playwright-core'
import { screenshot, VIEWPORT } from './screenshots.mjs'
import { ADMIN, Server } from './server.mjs'

/** @typedef {import('./server.mjs').Role} Role */

/** How long anything may take. Only a failing test waits for so long, so it can suit the slowest machine. */
const PATIENCE_MS = 90_000

const READER = { user: 'reader', password: 'the reader’s password' }
const SCRIPT = '<script>alert("table")</script>'
const IMAGE = '<img src=x onerror=alert(1)>'

const SETUP = `
  CREATE TABLE orders (id bigint PRIMARY KEY, note text);
  INSERT INTO orders SELECT n, 'note ' || n FROM generate_series(1, 1500) n;
  CREATE TABLE salaries (amount int);
  CREATE TABLE "${SCRIPT.replaceAll('"', '""')}" AS SELECT '${IMAGE}'::text AS "${IMAGE}";
  CREATE ROLE reader LOGIN PASSWORD '${READER.password}';
  GRANT SELECT ON orders TO reader`

/** @type {Server} */
let server
/** @type {import('playwright-core').Browser} */
let browser
/** @type {import('playwright-core').Page} */
let page
/** @type {string[]} errors in the browser's console, dialogs that a script opens, and requests to other origins */
const complaints = []

/**
 * @param {string} what
 * @param {() => Promise<boolean>} isSo
 */
async function until(what, isSo) {
  const deadline = Date.now() + PATIENCE_MS
  while (!(await isSo())) {
    assert.ok(Date.now() < deadline, `waited in vain until ${what}`)
    await sleep(100)
  }
}

/** All tests use one tab, because a new one costs more than most tests. */
async function openTab() {
  const context = await browser.newContext({ colorScheme: 'light', viewport: VIEWPORT })
  context.setDefaultTimeout(PATIENCE_MS)
  context.on('request', (request) => request.url().startsWith(`${server.origin}/`) || complaints.push(`a request to ${request.url()}`))
  page = await context.newPage()
  page.on('console', (message) => {
    // The browser asks for an icon by itself, between the tests.
    if (message.type() === 'error' && !message.location().url.endsWith('/favicon.ico')) complaints.push(message.text())
  })
  page.on('pageerror', (error) => complaints.push(String(error.stack)))
  page.on('dialog', (dialog) => complaints.push(`a script ran: ${dialog.message()}`) && dialog.dismiss())
}

/**
 * Runs a test that begins at the login. It fails at any complaint that it does not expect.
 * @param {() => Promise<void>} test
 * @param {RegExp} [expected]
 */
async function inBrowser(test, expected) {
  complaints.length = 0
  try {
    await page.goto(server.origin)
    await test()
  } catch (error) {
    assert.fail(`${error}\nThe page reads:\n${await page.locator('body').innerText()}\n${complaints.join('\n')}`)
  } finally {
    await page.context().setOffline(false)
    // A file without scripts, so that no refresh is under way when the login is forgotten.
    await page.goto(`${server.origin}/console/icon.svg`)
    await page.evaluate('sessionStorage.clear(); localStorage.clear()')
  }
  assert.deepEqual(complaints.filter((text) => !expected?.test(text)), [])
}

/** @param {Role} role */
async function submitLogin({ user, password }) {
  await page.getByLabel('Role', { exact: true }).fill(user)
  await page.getByLabel('Password').fill(password)
  await page.keyboard.press('Enter')
}

/** @param {string} name */
async function go(name) {
  await page.getByRole('navigation').getByRole('link', { name }).click()
  await page.getByRole('heading', { level: 1, name, exact: true }).waitFor()
}

/**
 * The same as `inBrowser`, logged in and on a page.
 * @param {Role} role
 * @param {string} name
 * @param {() => Promise<void>} test
 * @param {RegExp} [expected]
 */
function onPage(role, name, test, expected) {
  return inBrowser(async () => {
    await submitLogin(role)
    await go(name)
    await test()
  }, expected)
}

/**
 * The rows below the header of the table in a card.
 * @param {string} name
 */
function rows(name) {
  return page.getByRole('region', { name, exact: true }).locator('tbody tr')
}

/** @param {string} text */
async function runInEditor(text, button = 'Run') {
  await page.getByRole('textbox', { name: 'SQL' }).fill(text)
  await page.getByRole('button', { name: button }).click()
}

/**
 * The row of a database.
 * @param {string} name
 */
function database(name) {
  return rows('Databases and branches').filter({ has: page.locator('b').and(page.getByText(name, { exact: true })) })
}

/** @param {string} text */
function alerted(text) {
  return page.getByRole('alert').filter({ hasText: text }).waitFor()
}

/**
 * The sessions that run a statement with this mark.
 * @param {string} mark
 */
function pidsRunning(mark) {
  return server.psql(`SELECT pid FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_sleep%${mark}%'`)
}

/**
 * Starts a long statement of the admin on the second node. `ended` is what psql then says.
 * @param {string} mark
 */
async function startSleeper(mark) {
  const ended = server.psql(`SELECT pg_sleep(600) AS ${mark}`, { node: 1 }).catch(String)
  let pid = ''
  await until('the statement runs', async () => (pid = await pidsRunning(mark)) !== '')
  return { pid: Number(pid), ended }
}

/**
 * A call of the API without a browser.
 * @param {string} name
 * @param {object} body
 * @param {Record<string, string>} headers
 * @returns {Promise<{status: number, answer: any}>}
 */
async function post(name, body, headers = {}) {
  const request = { method: 'POST', headers: { 'Content-Type': 'application/json', ...headers }, body: JSON.stringify(body) }
  const response = await globalThis.fetch(`${server.origin}/console/api/${name}`, request)
  return { status: response.status, answer: await response.json().catch(() => null) }
}

/** @param {Role} role */
async function authorization(role) {
  return { Authorization: `Bearer ${(await post('login', { ...role, database: 'quire' })).answer.token}` }
}

/** @returns {Promise<{Authorization: string}>} */
async function authorizationOf() {
  return { Authorization: `Bearer ${await page.evaluate('JSON.parse(sessionStorage.login).token')}` }
}

describe('the console', () => {
  before(async () => {
    server = await Server.launch(process.env.QUIRE ?? 'quire')
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', '--disable-quic'] })
    await openTab()
    await until('the server is ready', () => server.isReady())
    await server.psql(SETUP)
  })

  after(async () => {
    await browser?.close()
    await server?.stop()
  })

  it('is named by quire dev', () => assert.ok(server.log.includes(`${server.origin}/console`), server.log))

  it('refuses a wrong password, takes the right one, and forgets it at logout', () =>
    inBrowser(async () => {
      await submitLogin({ ...ADMIN, password: 'wrong' })
      await alerted('28P01')
      assert.equal(await page.getByRole('navigation').count(), 0)

      await submitLogin(ADMIN)
      await page.getByRole('heading', { name: 'Cluster' }).waitFor()
      await page.reload()
      await page.getByRole('heading', { name: 'Cluster' }).waitFor()
      const token = await authorizationOf()
      assert.deepEqual(await page.context().cookies(), [])

      await page.getByRole('button', { name: 'Log out' }).click()
      await page.getByLabel('Password').waitFor()
      await until('the token is void', async () => (await post('view', { name: 'nodes' }, token)).status === 401)
    }, /status of 401/))

  it('shows the cluster: nodes, and plots that the keyboard reads, in both themes', () =>
    onPage(ADMIN, 'Cluster', async () => {
      await rows('Compute nodes').filter({ hasText: 'ready' }).nth(1).waitFor()
      await page.getByText('3 of 3 up').waitFor()
      await rows('Storage nodes').filter({ hasText: 'leader' }).waitFor()

      const plot = page.getByRole('figure').filter({ hasText: 'Compute nodes' })
      await plot.getByText('2', { exact: true }).and(plot.locator('b')).waitFor()
      assert.match((await plot.locator('.stroke').getAttribute('d')) ?? '', /^M[\d., LM]+$/)
      await plot.getByRole('img', { name: 'over time' }).focus()
      await page.keyboard.press('ArrowLeft')
      await plot.locator('time').waitFor()

      const background = () => page.evaluate('getComputedStyle(document.body).backgroundColor')
      const light = await background()
      await page.getByRole('button', { name: 'Dark theme' }).click()
      assert.notEqual(await background(), light)
    }))

  it('shows a page server apart from the other nodes', async () => {
    const stop = server.startPageServer('pages-1')
    try {
      await onPage(ADMIN, 'Cluster', async () => {
        await rows('Page servers').filter({ hasText: 'pages-1' }).filter({ hasText: 'ready' }).waitFor()
        assert.equal(await rows('Compute nodes').count(), 2)
        await page.getByText('3 of 3 up').waitFor()
      })
    } finally {
      await stop()
    }
  })

  it('marks a page server that has died as down, and forgets one that has left', async () => {
    let stop = server.startPageServer('pages-2')
    try {
      await onPage(ADMIN, 'Cluster', async () => {
        const row = rows('Page servers').filter({ hasText: 'pages-2' })
        await row.filter({ hasText: 'ready' }).waitFor()
        await stop('SIGKILL')
        await row.filter({ hasText: 'down' }).waitFor()
        stop = server.startPageServer('pages-2')
        await row.filter({ hasText: 'ready' }).waitFor()
        await stop()
        await row.waitFor({ state: 'detached' })
      })
    } finally {
      await stop()
    }
  })

  it('shows the disks of the storage nodes', () =>
    onPage(ADMIN, 'Cluster', () => rows('Storage nodes').getByText(/^\d+ % of [\d.,]+ .iB$/).nth(2).waitFor()))

  it('lists jobs and materialized views, and shows their failures', async () => {
    try {
      await onPage(ADMIN, 'Jobs', async () => {
        await page.getByText('This database has no pg_cron').waitFor()
        await server.psql('CREATE TABLE divisor AS SELECT 1 AS n')
        await server.psql("CREATE MATERIALIZED VIEW quotient WITH (refresh_every = '1s') AS SELECT 1 / n AS q FROM divisor")
        await server.psql('CREATE EXTENSION pg_cron')
        await server.psql("SELECT cron.schedule('divide', '1 seconds', 'SELECT 1 / 0')")
        await server.psql("SELECT cron.schedule('tidy', '1 seconds', 'SELECT 1')")
        await server.psql("SELECT cron.alter_job(cron.schedule('paused', '@yearly', 'SELECT 2'), active := false)")
        await server.psql('CREATE MATERIALIZED VIEW by_hand AS SELECT n FROM divisor')
        await rows('All jobs').filter({ hasText: 'tidy' }).filter({ hasText: 'succeeded' }).waitFor()
        await rows('All jobs').filter({ hasText: '@yearly' }).filter({ hasText: 'inactive' }).waitFor()
        await rows('Materialized views').filter({ hasText: 'public.by_hand' }).filter({ hasText: 'manual' }).waitFor()
        await rows('Materialized views').filter({ hasText: 'quotient' }).filter({ hasText: 'fresh' }).waitFor()
        await server.psql('INSERT INTO divisor VALUES (0)')
        await rows('Failed jobs').filter({ hasText: 'divide' }).filter({ hasText: 'division by zero' }).waitFor()
        await rows('Materialized views').filter({ hasText: 'failing' }).filter({ hasText: 'division by zero' }).waitFor()
        await screenshot(page, 'jobs')
      })
    } finally {
      await server.psql('DROP EXTENSION IF EXISTS pg_cron')
      await server.psql('DROP TABLE IF EXISTS divisor CASCADE')
    }
  })

  it('shows a replication slot and its lag', async () => {
    await server.psql("SELECT pg_create_logical_replication_slot('unread', 'pgoutput')")
    try {
      await server.psql('INSERT INTO salaries SELECT generate_series(1, 100)')
      await onPage(ADMIN, 'Cluster', async () => {
        const slot = rows('Replication slots').filter({ hasText: 'unread' })
        await slot.getByRole('cell', { name: /^8\.\d+ KiB$/ }).waitFor()
        await slot.getByRole('cell', { name: 'inactive', exact: true }).waitFor()
      })
    } finally {
      await server.psql("SELECT pg_drop_replication_slot('unread')")
      await server.psql('DELETE FROM salaries')
    }
  })

  it('cancels a statement that runs on another node', async () => {
    const { ended } = await startSleeper('to_be_cancelled')
    await onPage(ADMIN, 'Activity', async () => {
      await rows('Busy sessions').filter({ hasText: 'to_be_cancelled' }).filter({ hasText: 'PgSleep' }).getByRole('button').click()
      await page.getByRole('dialog').getByRole('button', { name: 'Cancel statement' }).click()
      await page.getByRole('status').filter({ hasText: 'was told to cancel' }).waitFor()
      assert.match(await ended, /57014/)
    })
  })

  it('ends an idle session that blocks another, and plots the wait', async () => {
    const close = server.idleAfter("BEGIN; UPDATE orders SET note = 'uncommitted' WHERE id = 7")
    try {
      const holders = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND query LIKE 'UPDATE%'"
      await until('the row is locked', async () => (await server.psql(holders)) === '1')
      const waiting = server.psql("UPDATE orders SET note = note || '!' WHERE id = 7 RETURNING note", { node: 1 })
      await onPage(ADMIN, 'Cluster', async () => {
        await page.getByRole('figure').filter({ hasText: 'Lock waits' }).locator('b', { hasText: /^(1|0\.\d+|1\.\d+)$/ }).waitFor()
        await go('Activity')
        await rows('Busy sessions').filter({ hasText: 'blocks 1 session' }).getByRole('button', { name: 'End' }).click()
        await page.getByRole('dialog').getByRole('button', { name: 'End session' }).click()
        await page.getByRole('status').filter({ hasText: 'was told to end' }).waitFor()
        assert.match(await waiting, /^note 7!/)
      })
    } finally {
      close()
    }
  })

  it('has percentiles of statements and commits', async () => {
    await server.psql(Array.from({ length: 10 }, (_, index) => `SELECT pg_sleep(${index ? 0.001 : 0.5}) AS percentile`).join(';'))
    const ofShape = "SELECT calls, p50_ms < 400, p99_ms > 450 FROM quire_statements WHERE query LIKE '%AS percentile'"
    assert.equal(await server.psql(ofShape), '10|t|t')
    const ofLoad = 'SELECT max(statement_p99_ms) > 450, sum(commits) > 0, max(commit_p50_ms) > 0 FROM quire_load'
    await until('a sample has the slow statement and commits', async () => (await server.psql(ofLoad)) === 't|t|t')
    await onPage(ADMIN, 'Cluster', async () => {
      for (const title of ['Statement percentiles', 'Time of a commit']) {
        await page.getByRole('figure').filter({ hasText: title }).locator('.stroke[d^="M"]').first().waitFor({ state: 'attached' })
      }
    })
  })

  it('adds up the statements of all nodes by their shape', async () => {
    await server.psql('SELECT note AS by_shape FROM orders WHERE id = 1', { node: 0 })
    await server.psql('SELECT note AS by_shape FROM orders WHERE id = 2', { node: 1 })
    await onPage(ADMIN, 'Statements', async () => {
      await page.getByRole('searchbox').fill('by_shape')
      await rows('By shape').filter({ has: page.locator('td:nth-child(3)', { hasText: /^2$/ }) }).getByRole('link').click()
      await page.getByRole('region', { name: 'Text' }).getByText('AS by_shape FROM orders').waitFor()
    })
  })

  it('shows the plan of a slow query', async () => {
    // It sleeps, since no amount of work is slow on every machine.
    await server.psql('SELECT max(note) AS profiled, pg_sleep(0.2) FROM orders')
    await onPage(ADMIN, 'Profiles', async () => {
      await page.getByRole('link', { name: 'AS profiled' }).click()
      await rows('Plan').filter({ hasText: 'orders' }).waitFor()
      assert.equal(await rows('Plan').first().locator('td').nth(1).innerText(), '1')
    })
  })

  it('shows a failed query, and its plan in the words of EXPLAIN without constants', async () => {
    const join = "FROM orders a JOIN orders b ON a.id = b.id + 1 WHERE a.note > 'classified'"
    const query = `SELECT a.id % 2 AS failing, 1 / (count(*) * 0 + length(pg_sleep(0.2)::text)) ${join} GROUP BY 1`
    await assert.rejects(server.psql(`SET quire.row_programs = off; ${query}`), /22012/)
    await onPage(ADMIN, 'Profiles', async () => {
      await rows('Slow queries').filter({ hasText: 'failed: 22012' }).getByRole('link', { name: 'GROUP BY 1' }).click()
      await alerted('The query failed')
      const plan = await page.getByRole('region', { name: 'Plan' }).innerText()
      for (const words of ['Hash Cond: ', 'Seq Scan on orders', 'Filter: (note > ?', 'Group Key: ']) assert.ok(plan.includes(words), words)
      assert.doesNotMatch(plan, /classified|Coalesce|Repartition/)
    })
  })

  it('shows what each node did for a distributed query', async () => {
    // So many rows are a segment at once. The query gets more pairs of them until it is slow on this machine.
    await server.psql('CREATE TABLE numbers AS SELECT n FROM generate_series(1, 20000) n')
    let bound = 500
    await until('a distributed query is slow', async () => {
      bound *= 2
      await server.psql(`SET quire.distribute = always; SELECT count(*) AS spread FROM numbers a, numbers b WHERE a.n <= ${bound} AND a.n + b.n < 0`)
      return (await server.psql("SELECT count(*) FROM quire_profiles WHERE query LIKE '%AS spread%'")) !== '0'
    })
    await onPage(ADMIN, 'Profiles', async () => {
      await page.getByRole('link', { name: 'AS spread' }).first().click()
      await page.getByRole('columnheader', { name: 'Sent' }).waitFor()
      for (const node of (await server.psql("SELECT name FROM quire_nodes WHERE kind = 'compute'")).split('\n')) {
        const [, count, time, , sent] = await rows('Plan').filter({ hasText: `on ${node}` }).first().locator('td').allInnerTexts()
        assert.match(`${count}; ${time}; ${sent}`, /^\d+; .*s; \d.*B$/s)
      }
    })
  })

  it('runs, explains and stops SQL', () =>
    onPage(ADMIN, 'SQL', async () => {
      await page.getByRole('textbox', { name: 'SQL' }).fill('SELECT 6 * 7 AS answer, NULL AS nothing')
      await page.keyboard.press('Control+Enter')
      await rows('Result').waitFor()
      assert.deepEqual(await rows('Result').locator('td').allTextContents(), ['42', 'NULL'])

      await runInEditor('SELECT * FROM orders')
      await page.getByText('Only the first 1,000 rows').waitFor()
      await runInEditor('SELECT * FROM nowhere')
      await alerted('42P01')

      await runInEditor('SELECT max(note) FROM orders;', 'Explain')
      await page.getByRole('region', { name: 'Plan' }).getByText('orders').waitFor()
      await runInEditor('SELECT 1; DELETE FROM orders', 'Explain')
      await alerted('one statement')
      assert.equal(await server.psql('SELECT count(*) FROM orders'), '1500')

      await runInEditor('SELECT pg_sleep(600) AS to_be_stopped')
      await until('the statement runs', async () => (await pidsRunning('to_be_stopped')) !== '')
      await page.getByRole('button', { name: 'Stop', exact: true }).click()
      await alerted('Stopped')
      await until('the statement has ended', async () => (await pidsRunning('to_be_stopped')) === '')
    }))

  it('lists tables and their columns', () =>
    onPage(ADMIN, 'Tables', async () => {
      await rows('Who keeps earlier points').filter({ hasText: 'history' }).waitFor()
      await rows('All tables').filter({ hasText: '1,500' }).getByRole('link', { name: 'orders' }).click()
      await rows('Columns').first().waitFor()
      assert.deepEqual(await rows('Columns').locator('td').allTextContents(), ['id', 'bigint', 'not null', 'note', 'text', 'allowed'])
    }))

  it('lists the keys and indexes of a table', async () => {
    await server.psql('CREATE TABLE lines (id int PRIMARY KEY, orders bigint REFERENCES orders); CREATE INDEX by_order ON lines (orders)')
    await onPage(ADMIN, 'Tables', async () => {
      await page.getByRole('link', { name: 'lines' }).click()
      await rows('Indexes').filter({ hasText: 'CREATE INDEX by_order' }).waitFor()
      const keys = await rows('Keys and constraints').locator('code').allTextContents()
      assert.deepEqual(keys, ['PRIMARY KEY (id)', 'FOREIGN KEY (orders) REFERENCES public.orders(id)'])
    })
    await server.psql('DROP TABLE lines')
  })

  it('shows the age of its figures while a refresh is late', () =>
    onPage(ADMIN, 'Activity', async () => {
      await page.route('**/api/view', () => {})
      try {
        await page.getByText(/The figures are from .* s ago/).waitFor()
        assert.equal(await page.getByRole('button', { name: 'Delayed' }).count(), 1)
      } finally {
        await page.unroute('**/api/view')
      }
    }))

  it('shows the size, usage, limits and expiry of databases', async () => {
    await server.psql('CREATE DATABASE tenant TEMPLATE quire')
    await server.psql('CREATE DATABASE pr_42 TEMPLATE tenant')
    const size = await server.psql("SELECT bytes FROM quire_databases WHERE datname = 'pr_42'")
    for (const setting of ["size_limit = '5GB'", "memory_limit = '256MB'", "time_limit = '30s'"]) {
      await server.psql(`ALTER DATABASE tenant SET quire.${setting}`)
    }
    await server.psql(`ALTER DATABASE pr_42 SET quire.size_limit = ${Math.ceil(Number(size) / 100)}`)
    await server.psql("ALTER DATABASE pr_42 SET quire.expires_at = '+7 days'")
    await server.psql('SELECT 1; SELECT 2; SELECT 3', { database: 'tenant' })
    await onPage(ADMIN, 'Databases', async () => {
      assert.match(await database('tenant').innerText(), /from quire, at LSN \d+.*size 5 GiB.*memory 256 MiB, time 30 s/s)
      assert.match(await database('pr_42').innerText(), /in 7 days/)
      // A node writes its counts once a minute.
      await database('tenant').locator('td:nth-child(4)', { hasText: /^3$/ }).waitFor()
      await screenshot(page, 'databases')
      await page.getByRole('button', { name: 'Dark theme' }).click()
      await screenshot(page, 'databases-dark')
      for (const name of ['Expiring', 'Nearly full']) {
        await page.getByRole('button', { name }).click()
        assert.deepEqual(await rows('Databases and branches').locator('b').allTextContents(), ['pr_42'], name)
      }
    })
    for (const name of ['tenant', 'pr_42']) await server.psql(`DROP DATABASE ${name} WITH (FORCE)`)
  })

  it('branches and rewinds a database after showing the SQL, whatever its name', async () => {
    const name = `O'Neil's "B" ${IMAGE}`
    const quoted = `"O'Neil's ""B"" ${IMAGE}"`
    const dialog = page.getByRole('dialog')
    const done = (/** @type {string} */ sql) => page.getByRole('status').filter({ hasText: sql }).filter({ hasText: 'Done' }).waitFor()
    await onPage(ADMIN, 'Databases', async () => {
      await database('quire').getByRole('button', { name: 'Branch' }).click()
      await dialog.getByLabel('Name').fill('declined')
      await dialog.getByRole('button', { name: 'Cancel' }).click()

      await database('quire').getByRole('button', { name: 'Branch' }).click()
      await dialog.getByLabel('Name').fill(name)
      assert.equal(await dialog.locator('pre').textContent(), `CREATE DATABASE ${quoted} TEMPLATE "quire"`)
      await screenshot(page, 'databases-branch')
      await dialog.getByRole('button', { name: 'Create branch' }).click()
      await done('CREATE DATABASE')
      await database(name).waitFor()
      assert.equal(await server.psql("SELECT count(*) FROM pg_database WHERE datname = 'declined'"), '0')

      // The session is on the other node, so the rewind does not count it as a user while it closes.
      const inBranch = (/** @type {string} */ sql) => server.psql(sql, { database: name, node: 1 })
      const point = await inBranch("SELECT 'lsn ' || max(lsn) FROM quire_history")
      await inBranch('DELETE FROM orders')
      await database(name).getByRole('button', { name: 'Rewind' }).click()
      await dialog.getByLabel('To').fill("five o'clock")
      assert.equal(await dialog.locator('pre').textContent(), `REWIND DATABASE ${quoted} TO 'five o''clock'`)
      await dialog.getByRole('button', { name: 'Rewind database' }).click()
      await alerted('22023')
      assert.equal(await inBranch('SELECT count(*) FROM orders'), '0')

      await database(name).getByRole('button', { name: 'Rewind' }).click()
      await dialog.getByLabel('To').fill(point)
      assert.equal(await page.locator('main img, dialog img').count(), 0)
      await screenshot(page, 'databases-rewind')
      await dialog.getByRole('button', { name: 'Rewind database' }).click()
      await done('REWIND DATABASE')
      await screenshot(page, 'databases-rewound')
      assert.equal(await inBranch('SELECT count(*) FROM orders'), '1500')

      await database('quire').getByRole('button', { name: 'Rewind' }).click()
      await dialog.getByText('Log in to another one').waitFor()
      assert.deepEqual(await dialog.getByRole('button').allTextContents(), ['Cancel'])
    })
    await server.psql(`DROP DATABASE ${quoted} WITH (FORCE)`)
  })

  it('refuses a branch to a role that may not make one', () =>
    onPage(READER, 'Databases', async () => {
      await page.getByText('lacks pg_read_all_stats').waitFor()
      await database('quire').getByRole('button', { name: 'Branch' }).click()
      await page.getByRole('dialog').getByLabel('Name').fill('refused')
      await page.keyboard.press('Enter')
      await alerted('42501')
    }))

  it('sorts and filters among 5,000 databases, and draws only a few', async () => {
    // The server's answer is multiplied, because so many real databases would take most of this suite's time.
    await page.route('**/api/view', async (route) => {
      if (route.request().postDataJSON().name !== 'databases') return route.continue()
      const { answer } = await post('view', { name: 'databases' }, { Authorization: route.request().headers().authorization })
      /** @type {{columns: string[], rows: (string | null)[][]}} */
      const { columns, rows: real } = answer
      const model = real.find((row) => row[columns.indexOf('datname')] === 'quire') ?? []
      const many = Array.from({ length: 5000 }, (_, index) => {
        /** @type {Record<string, string>} */
        const own = { datname: `tenant_${index}`, datid: `${100_000 + index}`, bytes: `${(index + 1) * 50_000}`, shared_bytes: '0' }
        return columns.map((column, place) => own[column] ?? model[place])
      })
      return route.fulfill({ json: { ...answer, rows: many } })
    })
    try {
      await onPage(ADMIN, 'Databases', async () => {
        const names = () => rows('Databases and branches').locator('b').allTextContents()
        await page.getByText('The first 50 of 5,000.').waitFor()
        await page.getByRole('button', { name: 'Size' }).click()
        assert.equal((await names())[0], 'tenant_4999')
        await screenshot(page, 'databases-5000')
        await page.getByRole('button', { name: 'Show more' }).click()
        assert.equal((await names()).length, 200)
        await page.getByRole('searchbox').fill('tenant_1234')
        assert.deepEqual(await names(), ['tenant_1234'])
      })
    } finally {
      await page.unroute('**/api/view')
    }
  })

  it('shows drops and loads apart from many later writes, and undoes a drop', async () => {
    const statements = [
      'CREATE TABLE "Lost" AS SELECT 7 AS n',
      'DROP TABLE "Lost"',
      'CREATE DATABASE trial',
      'DROP DATABASE trial',
      'CREATE TABLE clicks (n int)',
      'INSERT INTO clicks SELECT generate_series(1, 5000)',
      'DO $$ BEGIN FOR i IN 1..300 LOOP INSERT INTO clicks VALUES (i); COMMIT; END LOOP; END $$',
    ]
    for (const sql of statements) await server.psql(sql)
    await onPage(ADMIN, 'History', async () => {
      await rows('Dropped databases').filter({ hasText: 'trial' }).waitFor()
      await rows('Loads and large changes').filter({ hasText: 'public.clicks' }).filter({ hasText: '5,000' }).waitFor()
      const small = rows('Recent small writes').filter({ hasText: 'public.clicks' })
      assert.equal(await small.locator('td').nth(2).textContent(), '300')
      await screenshot(page, 'history')

      await small.getByRole('link').click()
      await page.getByText('The first 25 of 302.').waitFor()
      await screenshot(page, 'history-of-a-table')

      await go('History')
      await rows('Drops and truncations').filter({ hasText: 'public.Lost' }).getByRole('button', { name: 'Show SQL' }).click()
      await page.getByRole('button', { name: 'Run' }).click()
      await until('the table is back', async () => (await server.psql(`SELECT to_regclass('"Lost"')`)) !== '')
    })
    assert.equal(await server.psql('TABLE "Lost"'), '7')
    await server.psql('DROP TABLE "Lost", clicks')
  })

  it('shows a table named like a script tag as text', () =>
    onPage(ADMIN, 'Tables', async () => {
      /** @param {import('playwright-core').Locator} shown */
      async function isText(shown) {
        await shown.first().waitFor()
        assert.equal(await page.locator('main script, main img').count(), 0)
      }
      await isText(page.getByRole('link', { name: SCRIPT }))
      await page.getByRole('link', { name: SCRIPT }).click()
      await isText(page.getByRole('heading', { name: `public.${SCRIPT}` }))
      await isText(page.getByRole('cell', { name: IMAGE }))

      await page.getByRole('button', { name: 'Open in editor' }).click()
      await page.getByRole('button', { name: 'Run' }).click()
      await isText(page.locator('th', { hasText: IMAGE }))
      await isText(page.getByRole('cell', { name: IMAGE }))
      await runInEditor(`SELECT '${IMAGE}'::int`)
      await isText(page.getByRole('alert').getByText(IMAGE))

      await go('Statements')
      await isText(page.getByRole('link', { name: '<script>alert(' }))
    }))

  it('shows a role only what it may see, and lets it do only what it may', async () => {
    await server.psql('SELECT count(*) AS confidential, pg_sleep(0.2) FROM salaries')
    const { pid, ended } = await startSleeper('confidential')
    await onPage(READER, 'Cluster', async () => {
      await rows('Storage nodes').first().waitFor()
      assert.doesNotMatch(await page.getByRole('region', { name: 'Storage nodes' }).innerText(), /127\.0\.0\.1/)

      await go('Activity')
      await page.getByRole('button', { name: 'All', exact: true }).click()
      await rows('All sessions').filter({ hasText: String(pid) }).filter({ hasText: 'hidden' }).waitFor()
      const token = await authorizationOf()
      for (const name of ['activity', 'statements', 'profiles', 'history']) {
        const { status, answer } = await post('view', { name }, token)
        assert.equal(status, 200, name)
        assert.doesNotMatch(JSON.stringify(answer), /confidential|salaries/, name)
      }
      for (const name of ['cancel', 'terminate']) assert.equal((await post(name, { pid }, token)).answer.error?.code, '42501', name)
      for (const name of ['Statements', 'Profiles', 'Tables']) await go(name)
      assert.deepEqual(await rows('All tables').getByRole('link').allTextContents(), ['orders'])
      await page.getByText('shown to members of pg_read_all_stats').waitFor()

      await go('SQL')
      await runInEditor('SELECT current_user, count(*) FROM orders')
      await rows('Result').filter({ hasText: 'reader' }).filter({ hasText: '1500' }).waitFor()
      await runInEditor('SELECT * FROM salaries')
      await alerted('42501')
      await runInEditor('SET SESSION AUTHORIZATION quire')
      await alerted('session authorization')
    })
    assert.equal(await server.psql(`SELECT pg_cancel_backend(${pid})`), 't')
    assert.match(await ended, /57014/)
  })

  it('says when the server does not answer, recovers, and asks for a login when that has ended', () =>
    onPage(ADMIN, 'Activity', async () => {
      await page.getByRole('searchbox').fill('typed before')
      await page.context().setOffline(true)
      await alerted('does not answer')
      await page.context().setOffline(false)
      await page.getByRole('alert').waitFor({ state: 'detached' })
      assert.equal(await page.locator(':focus').inputValue(), 'typed before')

      await post('logout', {}, await authorizationOf())
      await alerted('Log in again')
    }, /ERR_INTERNET_DISCONNECTED|status of 401/))

  it('refuses requests without a token, and those of other sites', async () => {
    const token = await authorization(ADMIN)
    const write = { sql: 'INSERT INTO salaries VALUES (1)' }
    const calls = { view: { name: 'nodes' }, health: {}, events: {}, cancel: { pid: 1 }, terminate: { pid: 1 }, sql: write }
    for (const [name, body] of Object.entries(calls)) {
      assert.equal((await post(name, body)).status, 401, name)
      assert.equal((await post(name, body, { Authorization: 'Bearer made-up' })).status, 401, name)
      for (const origin of ['https://other.example', 'http://127.0.0.1:1', 'null']) {
        assert.equal((await post(name, body, { ...token, Origin: origin })).status, 403, `${name} from ${origin}`)
      }
    }
    assert.equal((await post('login', { ...ADMIN, database: 'quire' }, { Origin: 'https://other.example' })).status, 403)
    assert.equal(await server.psql('SELECT count(*) FROM salaries'), '0')
    assert.equal((await post('sql', write, { ...token, Origin: server.origin })).answer.results[0].tag, 'INSERT 0 1')
  })

  it('lets no other site frame it, and runs no script but its own', async () => {
    const policy = (await globalThis.fetch(`${server.origin}/console/`)).headers.get('Content-Security-Policy') ?? ''
    for (const rule of ["default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"]) assert.ok(policy.split(/; */).includes(rule), policy)
  })

  it('leaves no error in the log', () => assert.doesNotMatch(server.log, /"level":"ERROR"|panicked/))
})
