// The console in headless Chromium while the object store is cut off. scripts/test-console.sh sets QUIRE and CHROMIUM.

import assert from 'node:assert/strict'
import process from 'node:process'
import { after, before, describe, it } from 'node:test'
import { chromium } from 'playwright-core'
import { ADMIN, Cluster } from './server.mjs'
import { BUCKET, Store } from './store.mjs'

/** How long anything may take. Only a failing test waits for so long, so it can suit the slowest machine. */
const PATIENCE_MS = 90_000
/** The manual's promise for an outage of the object store. */
const NOTICE_MS_MAX = 15_000

/** @type {Store} */
let store
/** @type {Cluster} */
let cluster
/** @type {import('playwright-core').Browser} */
let browser
/** @type {import('playwright-core').Page} */
let page
/** @type {string[]} */
const scriptErrors = []

function live() {
  return page.getByRole('button', { name: 'Live' })
}

function banner() {
  return page.getByRole('alert').filter({ hasText: 'The object store is unavailable to storage' })
}

describe('the console while the object store is down', () => {
  before(async () => {
    store = await Store.launch()
    cluster = await Cluster.launch(process.env.QUIRE ?? 'quire', { url: store.url, environment: store.environment() })
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', '--disable-quic'] })
    page = await browser.newPage()
    page.setDefaultTimeout(PATIENCE_MS)
    page.on('pageerror', (error) => scriptErrors.push(String(error.stack)))
    await cluster.until('the cluster is ready', 'SELECT true')
    await cluster.psql('CREATE TABLE note (body text)')
    await page.goto(cluster.origin)
    await page.getByLabel('Role', { exact: true }).fill(ADMIN.user)
    await page.getByLabel('Password').fill(ADMIN.password)
    await page.keyboard.press('Enter')
  })

  after(async () => {
    await browser?.close()
    await cluster?.stop()
    await store?.stop()
  })

  for (const fault of /** @type {const} */ (['hangs', 'refuses'])) {
    it(`names a store that ${fault} within 15 seconds and on every page, and recovers`, async () => {
      await live().waitFor()
      assert.equal(await banner().count(), 0)
      store.behave(fault)
      const began = Date.now()
      // The cluster is idle, so no statement helps the storage nodes to notice.
      await banner().waitFor()
      assert.ok(Date.now() - began <= NOTICE_MS_MAX, `it took ${Date.now() - began} ms`)
      assert.equal(await live().count(), 0)

      assert.match(await banner().innerText(), /Small commits and queries on cached pages go on/)
      await cluster.psql(`INSERT INTO note VALUES ('${fault}')`)
      assert.equal(await cluster.psql(`SELECT count(*) FROM note WHERE body = '${fault}'`), '1')

      const health = await (await page.waitForResponse('**/api/health')).text()
      assert.doesNotMatch(health, new RegExp(`${BUCKET}|127\\.0\\.0\\.1`))
      assert.match((await cluster.status()).stdout, /^ALARM: the object store has not answered node \d for \d+ s/m)

      for (const name of ['Activity', 'Statements', 'Profiles', 'SQL', 'Tables', 'Jobs', 'Cluster']) {
        await page.getByRole('navigation').getByRole('link', { name }).click()
        await page.locator('nav [aria-current=page]').filter({ hasText: name }).waitFor()
        assert.equal(await banner().count(), 1, name)
      }
      await page.getByText('3 of 3 up').waitFor()

      store.behave('answers')
      await live().waitFor()
      assert.equal(await banner().count(), 0)
      assert.doesNotMatch((await cluster.status()).stdout, /has not answered/)
    })
  }

  it('says that the database is demoted, until it is promoted again', async () => {
    const notice = page.getByText('This database is demoted')
    await cluster.admin('demote')
    await notice.waitFor()
    assert.match((await cluster.status()).stdout, /^demoted: /m)
    assert.equal(await cluster.psql('SELECT bool_or(is_demoted) FROM quire_storage_nodes'), 't')
    await cluster.admin('promote', '--force')
    await notice.waitFor({ state: 'detached' })
  })

  it('has no error in its scripts', () => assert.deepEqual(scriptErrors, []))
})
