// The console in headless Chromium while storage nodes are killed. scripts/test-console.sh sets QUIRE and CHROMIUM.

import assert from 'node:assert/strict'
import process from 'node:process'
import { after, before, describe, it } from 'node:test'
import { chromium } from 'playwright-core'
import { screenshot, VIEWPORT } from './screenshots.mjs'
import { ADMIN, Cluster } from './server.mjs'

/** How long anything may take. Only a failing test waits for so long, so it can suit the slowest machine. */
const PATIENCE_MS = 90_000
/** The manual's promise for an outage. */
const NOTICE_MS_MAX = 5000

/** @type {Cluster} */
let cluster
/** @type {import('playwright-core').Browser} */
let browser
/** @type {import('playwright-core').Page} */
let page
/** @type {string[]} */
const scriptErrors = []

function storageRows() {
  return page.getByRole('region', { name: 'Storage nodes' }).locator('tbody tr')
}

function live() {
  return page.getByRole('button', { name: 'Live' })
}

function noQuorum() {
  return page.getByRole('alert').filter({ hasText: 'storage has no quorum' })
}

async function logIn() {
  await page.getByLabel('Role', { exact: true }).fill(ADMIN.user)
  await page.getByLabel('Password').fill(ADMIN.password)
  await page.keyboard.press('Enter')
  await live().waitFor()
}

/** The id of the leader, once the page shows all storage nodes as up. */
async function leader() {
  await page.getByText('3 of 3 up').waitFor()
  return Number((await page.getByText(/^node \d leads$/).innerText()).match(/\d/))
}

/** The points of the plot of compute nodes that have a value. */
async function plottedPoints() {
  const path = await page.getByRole('figure').filter({ hasText: 'Compute nodes' }).locator('.stroke').getAttribute('d')
  return new Set(path?.match(/[\d.]+,/g)).size
}

describe('the console in an outage', () => {
  before(async () => {
    cluster = await Cluster.launch(process.env.QUIRE ?? 'quire')
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', '--disable-quic'] })
    page = await browser.newPage({ viewport: VIEWPORT })
    page.setDefaultTimeout(PATIENCE_MS)
    page.on('pageerror', (error) => scriptErrors.push(String(error.stack)))
    await cluster.until('the cluster is ready', 'SELECT true')
    await page.goto(cluster.origin)
    await logIn()
  })

  after(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  it('keeps its plots over a failover, also after a reload and on a node that starts later', async () => {
    await cluster.until('there are three samples', 'SELECT count(*) >= 3 FROM quire_load')
    const first = await cluster.psql('SELECT min(at) FROM quire_load')
    const killed = await leader()
    await cluster.kill(killed)
    await page.getByText(new RegExp(`^node [^${killed}] leads$`)).waitFor()
    await page.reload()
    assert.ok((await plottedPoints()) >= 3)

    // The compute node's copy is gone after this, so the samples come from the new leader.
    await cluster.kill('compute')
    cluster.start('compute')
    cluster.start(killed)
    await cluster.until('the compute node is back', 'SELECT true')
    assert.equal(await cluster.psql('SELECT min(at) FROM quire_load'), first)
    await logIn()
  })

  for (const survivor of ['leader', 'follower']) {
    it(`says within five seconds that the quorum is lost, with only a ${survivor} left, and recovers`, async () => {
      const leads = await leader()
      await live().waitFor()
      const left = survivor === 'leader' ? leads : (leads % 3) + 1
      const killed = [1, 2, 3].filter((id) => id !== left)
      const began = Date.now()
      await Promise.all(killed.map((id) => cluster.kill(id)))
      await noQuorum().waitFor()
      assert.ok(Date.now() - began <= NOTICE_MS_MAX, `it took ${Date.now() - began} ms`)

      assert.match(await noQuorum().innerText(), new RegExp(`Down: nodes ${killed.join(', ')}\\..*The figures are from .* ago`, 's'))
      assert.equal(await live().count(), 0)
      assert.equal(await page.getByText(/^node \d leads$/).count(), 0)
      assert.equal(await page.getByText('1 of 3 up').count(), 1)
      assert.deepEqual(await storageRows().filter({ hasText: 'down' }).locator('td:first-child').allInnerTexts(), killed.map(String))

      // Each page leaves views behind that hang, and the browser has few connections.
      for (const name of ['Tables', 'Statements', 'Profiles', 'Activity', 'Cluster']) await page.getByRole('link', { name }).click()
      await page.reload()
      await noQuorum().waitFor({ timeout: NOTICE_MS_MAX })

      for (const id of killed) cluster.start(id)
      await page.getByText('3 of 3 up').waitFor()
      await live().waitFor()
      await page.getByRole('alert').waitFor({ state: 'detached' })
    })
  }

  it('lists an election and an outage as events, also while the quorum is lost', async () => {
    const first = await leader()
    await page.getByRole('link', { name: 'Events' }).click()
    const events = page.getByRole('region', { name: 'All events' }).locator('tbody tr')
    await events.filter({ hasText: /Compute node .* has started/ }).first().waitFor()
    // The last of some texts, of which the earlier tests have left others in the list.
    const newest = (/** @type {RegExp} */ texts, /** @type {string | RegExp} */ text) =>
      events.filter({ hasText: texts }).first().filter({ hasText: text }).waitFor()
    const ofFirst = new RegExp(`Storage node ${first} (is up|does not answer)`)
    const ofStorage = /Storage is available|no quorum|No storage leader/

    await cluster.kill(first)
    await newest(ofFirst, 'does not answer')
    await newest(/leads, in term/, new RegExp(`node [^${first}] leads`))
    const second = (first % 3) + 1
    await cluster.kill(second)
    await newest(ofStorage, 'no quorum')
    await page.reload()
    await newest(ofStorage, 'no quorum')
    await screenshot(page, 'events-in-an-outage')

    for (const id of [first, second]) cluster.start(id)
    await newest(ofFirst, 'is up')
    await newest(ofStorage, 'Storage is available')
    await page.getByRole('alert').first().waitFor({ state: 'detached' })
    assert.doesNotMatch((await events.allInnerTexts()).join(), /127\.0\.0\.1/)
    await screenshot(page, 'events')
  })

  it('has no error in its scripts', () => assert.deepEqual(scriptErrors, []))
})
