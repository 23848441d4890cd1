import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Browser } from 'playwright-core'
import { balsa } from '../cli/support/balsa.ts'
import { TcpProxy } from '../conformance/transport-grpc-lab.ts'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { npmStart, type StartedCluster } from '../support/npm-start.ts'
import { until } from '../support/until.ts'

const PROXY = 'https://proxy.test'

describe('the Raft page', needs(BROWSER), () => {
  let browser: Browser
  let cluster: StartedCluster
  before(async () => {
    cluster = await npmStart({ BALSA_CORS: PROXY })
    browser = await launchBrowser()
  })
  after(async () => {
    await cluster[Symbol.asyncDispose]()
    await browser.close()
  })

  const at = (id: string): string => cluster.addresses.get(id)!
  const run = async (...args: string[]): Promise<void> => {
    const { exitCode, errors } = await balsa(...args, '--endpoints', [...cluster.addresses.values()].join())
    assert.equal(exitCode, 0, errors)
  }
  /** Waits until all nodes can reach each other and agree on the leader. */
  const settled = (): Promise<string> =>
    until('a leader of all nodes', async () => {
      const asked = [...cluster.addresses.values()].map((address) => callConsole(address, 'raft', {}))
      const nodes = (await Promise.all(asked).catch(() => [])).flatMap((picture) => picture.nodes)
      const leader = nodes[0]?.state?.leader
      return nodes.every(({ contact, state }) => contact === 'up' && state?.leader === leader) && leader
    })

  it('shows the votes after the leader has crashed, and its log as it catches up', async () => {
    const leader = await settled()
    const [a, b] = [...cluster.addresses.keys()].filter((id) => id !== leader) as [string, string]
    await using tab = await openConsole(browser, at(a), 'raft')
    const { page } = tab
    await page.getByRole('button', { name: `Crash ${leader}` }).click()
    await page
      .getByRole('rowheader', { name: `${leader} down` })
      .first()
      .waitFor()
    await page
      .getByRole('cell', { name: new RegExp(`^(${a} votes for ${b}|${b} votes for ${a})$`) })
      .waitFor()
    await page.getByRole('button', { name: 'Pause updates' }).click()
    await page.getByRole('slider').press('Home')
    await page.locator('tr[aria-current]:first-child').waitFor()
    await assertAccessible(page)

    await page.getByRole('button', { name: `Start ${leader}` }).click()
    await settled()
    await run('put', 'secret', 'secret')
    await page
      .getByRole('img', { name: /^put in term \d+, committed/ })
      .nth(2)
      .waitFor()
    assert.doesNotMatch(JSON.stringify(await callConsole(at(a), 'raft', {})), /secret/)
  })

  it('refuses to stop a node from behind a proxy, or outside a local cluster', async (t) => {
    const request = { id: 'n1', action: 'crash' } as const
    const answer = await fetch(`http://${at('n2')}/console/api/controlNode`, {
      method: 'POST',
      headers: { origin: PROXY },
      body: JSON.stringify(request),
    })
    assert.match(await answer.text(), /PERMISSION_DENIED.*loopback/)
    const node = await startLiveNode()
    t.after(() => node.stop())
    await allFeatures([node])
    assert.equal((await callConsole(node.clientAddress, 'raft', {})).mayControl, false)
    await assert.rejects(callConsole(node.clientAddress, 'controlNode', request), {
      code: 'PERMISSION_DENIED',
    })
  })

  it('stays at a tunnel when its own node is stopped', async (t) => {
    await settled()
    const tunnel = new TcpProxy()
    await tunnel.listen()
    t.after(() => tunnel.close())
    tunnel.target = Number(at('n1').split(':')[1])
    await using tab = await openConsole(browser, tunnel.address, 'raft', { expectedErrors: /net::ERR_/ })
    await tab.page.getByText('this page loses its connection').waitFor()
    await tab.page.getByRole('button', { name: 'Crash n1' }).click()
    await tab.page.getByText('Check any tunnel').waitFor()
    await callConsole(at('n2'), 'controlNode', { id: 'n1', action: 'start' })
    await tab.page.getByText('Check any tunnel').waitFor({ state: 'hidden' })
    assert.equal(new URL(tab.page.url()).host, tunnel.address)
  })

  it('switches to another node when its own is stopped', async () => {
    await settled()
    await using tab = await openConsole(browser, at('n1'), 'raft', { expectedErrors: /net::ERR_/ })
    await tab.page.getByRole('button', { name: 'Stop n1' }).click()
    await tab.page.getByRole('button', { name: 'Start n1' }).waitFor()
    assert.notEqual(new URL(tab.page.url()).host, at('n1'))
  })

  it('lets only an administrator stop a node, and never the last one', async () => {
    await run('user', 'add', 'root', 'a long password')
    await run('user', 'add', 'ann', 'a long password')
    await run('auth', 'enable')
    await until('access control', async () => (await callConsole(at('n2'), 'session', {})).access !== 'open')
    const tokenOf = async (user: string) =>
      (await callConsole(at('n2'), 'login', { user, password: 'a long password' })).token
    const [root, ann] = [await tokenOf('root'), await tokenOf('ann')]
    const crash = (id: string, token?: string) =>
      callConsole(at('n2'), 'controlNode', { id, action: 'crash' }, token)
    await assert.rejects(crash('n3'), { code: 'UNAUTHENTICATED' })
    await assert.rejects(crash('n3', ann), { code: 'PERMISSION_DENIED' })
    assert.equal((await callConsole(at('n2'), 'raft', {}, ann)).mayControl, false)
    await assert.rejects(crash('n9', root), { code: 'INVALID_ARGUMENT' })
    await callConsole(at('n2'), 'logout', { token: ann }, ann)
    await assert.rejects(crash('n3', ann), { code: 'UNAUTHENTICATED' })

    // The page leaves its login behind when it moves to another node.
    await using tab = await openConsole(browser, at('n3'), 'raft', { expectedErrors: /net::ERR_|401/ })
    await tab.page.getByLabel('User').fill('root')
    await tab.page.getByLabel('Password').fill('a long password')
    await tab.page.keyboard.press('Enter')
    await tab.page.getByRole('button', { name: 'Log out' }).waitFor()
    const left = await tab.page.evaluate<string>("sessionStorage.getItem('balsa-token')")
    await tab.page.getByRole('button', { name: 'Crash n3' }).click()
    await until(
      'the revocation',
      async () => (await callConsole(at('n2'), 'session', {}, left)).access === 'logged-out',
    )
    await until('n2 to be alone', async () => {
      const { nodes } = await callConsole(at('n2'), 'raft', {}, root)
      return nodes.every(({ id, contact }) => id === 'n2' || contact === 'down')
    })
    await assert.rejects(crash('n2', root), /last node/)
  })
})
