import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import type { Browser } from 'playwright-core'
import { BalsaClient } from '../../src/index.ts'
import { balsaOk } from '../cli/support/balsa.ts'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

const MARKUP = '<img src=x>'

describe("the console's pages for operators", needs(BROWSER), () => {
  let browser: Browser
  let cluster: LiveCluster
  before(async () => {
    browser = await launchBrowser()
    cluster = await LiveCluster.start(temporaryDirectory(), 2, 'operators', { electionMs: '1500' })
    await allFeatures(cluster.nodes)
  })
  after(() => Promise.all([browser.close(), cluster[Symbol.asyncDispose]()]))

  it('names a busy client and its key, and kills it after confirmation', async () => {
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'clients')
    const { page } = tab
    await using busy = new BalsaClient({ endpoints: cluster.addresses, name: MARKUP })
    let isBusy = true
    const load = (async () => {
      while (isBusy) await Promise.all(Array.from({ length: 10 }, () => busy.get(`hot/${MARKUP}`)))
    })()
    const rows = page.getByRole('table', { name: 'Clients' }).locator('tbody tr')
    const hotKeys = page.getByRole('table', { name: 'Hot keys' })
    try {
      await rows.first().getByText(MARKUP).waitFor()
      await hotKeys.getByRole('link', { name: `hot/${MARKUP}` }).waitFor()
      await page.getByRole('button', { name: 'Pause' }).click()
    } finally {
      isBusy = false
      await load
    }
    assert.equal(await page.locator('main img').count(), 0)
    await assertAccessible(page)

    await hotKeys.getByRole('button', { name: MARKUP }).click()
    await page.getByText(/^1 of \d+ in the cluster/).waitFor()
    const id = await page.getByLabel('Filter clients').inputValue()
    await page.getByRole('button', { name: 'Requests/s' }).click()
    await page.locator('th[aria-sort=descending]').getByText('Requests/s').waitFor()
    await page.setViewportSize({ width: 320, height: 640 })
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
    await page.getByRole('button', { name: `Kill ${id}` }).click()
    await page.getByRole('dialog').getByText(`balsa clients kill ${id}`).waitFor()
    await page.getByRole('dialog').getByRole('button', { name: 'Kill' }).click()
    await page.getByText(`Killed ${id}.`).waitFor()
  })

  it('shows a client as one row that expands to its connections, and no key that it wrote once', async () => {
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'clients')
    const { page } = tab
    await using app = new BalsaClient({ endpoints: cluster.addresses, name: 'many-sided' })
    await app.mirror({ prefix: 'mirrored/' })
    await app.lock('side')
    await app.put('once/key', '1')
    await app.status()
    await page.getByLabel('Filter clients').fill('many-sided')
    await page.getByText(/^1 of \d+ in the cluster/).waitFor()
    await page.getByRole('button', { name: 'Pause' }).click()
    const rows = page.getByRole('table', { name: 'Clients' }).locator('tbody tr')
    assert.equal(await rows.count(), 1)
    assert.equal(await page.getByRole('link', { name: 'once/' }).count(), 0)
    await rows.getByRole('button', { name: /^\d+ connections/ }).click()
    const count = parseInt(await rows.getByRole('button', { expanded: true }).innerText())
    assert.equal(await rows.count(), 1 + count)
    await rows.getByRole('button', { name: 'Kill' }).nth(1).waitFor()
    await assertAccessible(page)
  })

  it("shows a lock's holder, its waiter and their leases", async () => {
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'clients')
    const { page } = tab
    await page.getByRole('heading', { name: 'Clients', exact: true }).waitFor()
    const lock = await cluster.client.lock(MARKUP)
    const waiting = cluster.client.lock(MARKUP, () => {})
    await page.keyboard.type('gl')
    const locks = page.getByRole('table', { name: 'Locks and elections' })
    await locks.getByRole('link', { name: MARKUP }).waitFor()
    await locks.getByText('1 waiting').click()
    assert.equal(await locks.getByText(`(pid ${process.pid})`).count(), 2)
    await page.getByRole('table', { name: 'Leases' }).getByRole('link').nth(1).waitFor()
    await assertAccessible(page)
    await page.setViewportSize({ width: 320, height: 640 })
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
    await page.getByLabel('Lock name begins with').fill('other')
    await page.getByText('No lock with this prefix').waitFor()
    await lock.release()
    await waiting
  })

  it("counts a semaphore's holders, and hides the padding of a job's lock", async () => {
    const held = await Promise.all(
      Array.from({ length: 25 }, () => cluster.client.lock('pool', { permits: 30 })),
    )
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'locks')
    const locks = tab.page.getByRole('table', { name: 'Locks and elections' })
    await cluster.client.runOnce('padded', () => locks.getByText('job', { exact: true }).waitFor(), {
      rememberMs: DAY_MS,
    })
    await locks.getByText('25 of 30 held').click()
    assert.equal(await locks.getByRole('listitem').count(), 25)
    assert.doesNotMatch(await locks.innerText(), /permits=|waiting/)
    await Promise.all(held.map((lock) => lock.release()))
  })

  it("counts a shared lock's readers", async () => {
    const held = await Promise.all([1, 2].map(() => cluster.client.lock('book', { mode: 'shared' })))
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'locks')
    const locks = tab.page.getByRole('table', { name: 'Locks and elections' })
    await locks.getByText('2 readers').click()
    assert.match(await locks.innerText(), /book shared/)
    assert.doesNotMatch(await locks.innerText(), /balsa:shared|waiting/)
    await Promise.all(held.map((lock) => lock.release()))
  })

  it('lists the latest jobs under a prefix', async () => {
    const { client } = cluster
    await client.putMany(Array.from({ length: 600 }, (_, i) => [`nightly/${i}/done`, '1'] as const))
    await assert.rejects(
      client.runOnce('nightly/1-bad', () => Promise.reject(new Error(MARKUP)), {
        rememberMs: DAY_MS,
        storeErrorMessage: true,
      }),
    )
    await client.runOnce('nightly/last', () => {}, { rememberMs: DAY_MS })
    await until('the record on the first node', async () => {
      const { jobs } = await callConsole(cluster.addresses[0]!, 'jobs', { prefix: 'nightly/last', from: '' })
      return jobs[0]?.state === 'done'
    })
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'jobs?prefix=nightly/')
    const { page } = tab
    const rows = page.getByRole('table', { name: 'Jobs' }).locator('tbody tr')
    await page.getByText('100 of 602 jobs', { exact: true }).waitFor()
    await rows
      .first()
      .getByText(/^(24h|1d)$/)
      .waitFor()
    assert.match(await rows.first().innerText(), /nightly\/last[^]*done/)
    await page.getByLabel('State').selectOption('failed')
    await page.getByText('1 job', { exact: true }).waitFor()
    await rows.getByText(MARKUP).waitFor()
    await assertAccessible(page)
    await page.setViewportSize({ width: 320, height: 640 })
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
    await page.getByLabel('Job id begins with').fill('other')
    await page.getByText('No jobs found').waitFor()
  })

  it('transfers leadership after confirmation', async () => {
    await cluster.client.transferLeader('n1')
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'cluster')
    const { page } = tab
    await page.getByRole('region', { name: 'Access control' }).getByText('off').waitFor()
    await page.getByRole('button', { name: 'Transfer leadership' }).click()
    await page.getByLabel('New leader').selectOption('n2')
    await page.getByText('balsa transfer-leader n2').waitFor()
    await assertAccessible(page)
    await page.getByRole('dialog').getByRole('button', { name: 'Transfer' }).click()
    await page.getByText('Transferred leadership to n2.').waitFor()
    await page.getByText(/^n2 is the leader in term/).waitFor()
  })

  it('says whether the archive is encrypted', async () => {
    await using tab = await openConsole(browser, cluster.addresses[0]!, 'cluster')
    const fact = tab.page.getByRole('region', { name: 'Archive' })
    const start = ['archive', 'start', temporaryDirectory(), '--endpoints', cluster.addresses.join()]
    await balsaOk(...start)
    await fact.getByText('Not encrypted by Balsa.').waitFor()
    await balsaOk(...start, '--encrypt-to', await identityToRecipient(await generateX25519Identity()))
    await fact.getByText('Encrypted to 1 public key.').waitFor()
  })
})
