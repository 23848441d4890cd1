import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Browser } from 'playwright-core'
import { TcpProxy } from '../conformance/transport-grpc-lab.ts'
import { launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { TestCluster } from '../support/cluster.ts'
import { needs } from '../support/needs.ts'

const OPTIONS = { expectedErrors: /net::ERR_/ }

describe('the console of nodes whose advertised names do not resolve', needs(BROWSER), () => {
  let browser: Browser
  let cluster: TestCluster
  const at = (id: string): string => cluster.node(id).clientAddress
  before(async () => {
    browser = await launchBrowser()
    cluster = await TestCluster.create()
    const published = cluster.nodes.map(({ id }) => `${id}=${at(id)}`).join()
    for (const node of cluster.nodes)
      node.start({ '--advertise': `${node.id}.invalid:7001`, '--console-addresses': published })
    await cluster.until('all nodes to have a leader', () =>
      cluster.nodes.every(({ log }) => /"leader":"n\d"/.test(log)),
    )
  })
  after(() => Promise.all([browser.close(), cluster[Symbol.asyncDispose]()]))

  it('opens at the URL in the log, also with a trailing slash', async () => {
    await using page = await browser.newPage()
    await page.goto(`${/"consoleUrl":"(.*?)"/.exec(cluster.node('n2').log)![1]}/`)
    await page.getByText(`${at('n2')} · serving this page`).waitFor()
  })

  it('blames no node and offers no link behind a proxy, and continues on whichever node is next', async (t) => {
    const proxy = new TcpProxy()
    await proxy.listen()
    t.after(() => proxy.close())
    proxy.target = Number(at('n1').split(':')[1])
    await using tab = await openConsole(browser, proxy.address, 'cluster', OPTIONS)
    await tab.page.getByText('advertises n1.invalid:7001 · serving this page').waitFor()
    proxy.cut()
    await tab.page.getByText(`${proxy.address} is not responding`).waitFor()
    assert.equal(await tab.page.getByRole('alert').getByRole('link').count(), 0)
    proxy.target = Number(at('n2').split(':')[1])
    proxy.heal()
    await tab.page.getByText('advertises n2.invalid:7001 · serving this page').waitFor()
  })

  it('links from any page to the published addresses of the nodes that were up', async () => {
    await using overview = await openConsole(browser, at('n1'), 'cluster', OPTIONS)
    await overview.page.getByText('3 of 3 nodes reachable').waitFor()
    await cluster.node('n3').kill()
    await overview.page.getByText('n1 has no connection to it').waitFor()
    await using keys = await openConsole(browser, at('n1').replace('127.0.0.1', 'localhost'), 'keys', OPTIONS)
    await keys.page.getByLabel('Contains').waitFor()
    await cluster.node('n1').kill()
    await overview.page.getByText('n1, which serves this page, is not responding').waitFor()
    for (const { page } of [overview, keys]) {
      const { hash } = new URL(page.url())
      // This fails if there is more than one link.
      await page.getByRole('alert').getByRole('link').click()
      await page.getByText('test · n2').waitFor()
      assert.equal(new URL(page.url()).hash, hash)
    }
  })
})
