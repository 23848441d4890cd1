import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { TestCluster } from '../support/cluster.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'

function shows(page: Page, id: string, text: string | RegExp): Promise<void> {
  return page
    .getByRole('region', { name: `Node ${id}` })
    .getByText(text, { exact: true })
    .waitFor()
}

describe('the Cluster page', needs(BROWSER), () => {
  let browser: Browser
  let cluster: TestCluster
  before(async () => {
    browser = await launchBrowser()
    cluster = await TestCluster.start()
  })
  after(() => Promise.all([browser.close(), cluster[Symbol.asyncDispose]()]))

  it('plots the load, and tracks a leader that is killed and restarted', async () => {
    const leader = await cluster.leader()
    await using tab = await openConsole(browser, cluster.othersThan(leader.id)[0]!.clientAddress, 'cluster')
    const { page } = tab
    await page.getByText('3 of 3 nodes reachable').waitFor()

    await leader.kill()
    await shows(page, leader.id, 'unreachable')
    await page.getByText(new RegExp(`^(?!${leader.id})n\\d is the leader in term \\d+; 2 of 3`)).waitFor()
    const client = cluster.client()
    await Promise.all(Array.from({ length: 50 }, (_, i) => client.put(`key${i}`, 'value')))
    // The new leader has had no contact with the old one.
    assert.equal(
      await page
        .getByRole('region', { name: `Node ${leader.id}` })
        .getByText('Lag')
        .count(),
      0,
    )
    await page.getByRole('img', { name: /^Writes per second: peak [1-9]/ }).hover()
    await page.getByText(/^at \d{4}-\d\d-\d\d \d\d:/).waitFor()
    await assertAccessible(page)

    leader.start()
    await shows(page, leader.id, 'serving')
    await shows(page, leader.id, '0 entries')
  })

  it('links to another node when its own dies, including on a narrow screen', async () => {
    const options = { expectedErrors: /net::ERR_/, viewport: { width: 320, height: 640 } }
    await using tab = await openConsole(browser, cluster.node('n1').clientAddress, 'cluster', options)
    const { page } = tab
    await shows(page, 'n2', 'serving')
    await cluster.node('n1').kill()
    await page.getByText('n1, which serves this page, is not responding').waitFor()
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
    await assertAccessible(page)
    await page.getByRole('link', { name: 'n2' }).click()
    await shows(page, 'n1', 'unreachable')

    // Behind a tunnel, the same link may lead to another cluster.
    await using stranger = await startLiveNode()
    await allFeatures([stranger])
    await page.goto(Object.assign(new URL(page.url()), { host: stranger.clientAddress }).href)
    await page.getByRole('heading', { name: 'This is a different cluster' }).waitFor()
    await page.getByRole('link', { name: 'Open this cluster instead' }).click()
    await page.getByRole('region', { name: 'Node n1' }).waitFor()
  })
})
