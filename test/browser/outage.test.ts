import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BROWSER, launchBrowser, openConsole } from '../support/browser.ts'
import { TestCluster } from '../support/cluster.ts'
import { needs } from '../support/needs.ts'
import { until } from '../support/until.ts'

describe('the console without a majority', needs(BROWSER), () => {
  it('shows the same banner on every page, and no raw error', async () => {
    await using browser = await launchBrowser()
    await using cluster = await TestCluster.create()
    for (const node of cluster.nodes) node.start()
    await cluster.client().put('color', 'blue')
    const readiness = `http://${cluster.node('n1').clientAddress}/readyz`
    await until('n1 to be ready', async () => (await fetch(readiness)).ok)
    await Promise.all(['n2', 'n3'].map((id) => cluster.node(id).kill()))
    for (const name of ['', 'keys', 'locks', 'jobs', 'clients', 'raft']) {
      await using tab = await openConsole(browser, cluster.node('n1').clientAddress, name, {
        expectedErrors: /status of 5/,
      })
      await tab.page.getByText('n1 has no leader.').waitFor()
      if (name !== 'locks') continue
      await tab.page.getByText('This needs a leader.').waitFor()
      assert.equal(await tab.page.locator('.notice.bad').count(), 1)
    }
  })
})
