import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Browser } from 'playwright-core'
import { BalsaClient } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { callConsole } from '../support/console.ts'
import { type LiveNode, startLiveNode, allFeatures } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Authority, writeFiles } from '../support/tls/authority.ts'
import { until } from '../support/until.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'

describe('the console layout', needs(BROWSER), () => {
  let browser: Browser
  let node: LiveNode
  before(async () => {
    browser = await launchBrowser()
    node = await startLiveNode()
  })
  after(() => Promise.all([browser.close(), node.stop()]))

  it('supports keyboard navigation, and remembers the theme', async () => {
    await using tab = await openConsole(browser, node.clientAddress, 'nowhere')
    const { page } = tab
    await page.getByRole('heading', { name: 'Page not found' }).waitFor()
    await page.keyboard.press('?')
    await page.getByRole('dialog').waitFor()
    await assertAccessible(page)
    await page.keyboard.press('Escape')
    await page.getByRole('dialog').waitFor({ state: 'hidden' })
    await page.keyboard.type('gk')
    await page.getByLabel('Contains').waitFor()
    await page.keyboard.press('/')
    await page.locator('input[type=search]:focus').waitFor()
    await page.getByLabel('Theme').selectOption('dark')
    await page.reload()
    assert.equal(await page.evaluate('getComputedStyle(document.body).colorScheme'), 'dark')
  })

  it('reports a lost connection, and recovers automatically', async () => {
    await using tab = await openConsole(browser, node.clientAddress, '', { expectedErrors: /net::ERR_/ })
    const notice = tab.page.getByRole('alert').getByText('Reconnecting')
    await tab.page.context().setOffline(true)
    await notice.waitFor()
    await tab.page.context().setOffline(false)
    await notice.waitFor({ state: 'hidden' })
  })

  it('explains what to do when opened under a hostname the node does not know', async () => {
    const address = node.clientAddress.replace('127.0.0.1', 'other.test')
    await using tab = await openConsole(browser, address, '', { expectedErrors: /403/ })
    await tab.page.getByRole('alert').getByText('--cors').waitFor()
  })

  it('logs in and out over TLS', async () => {
    const authority = await Authority.create()
    const { cert, key } = await writeFiles(
      temporaryDirectory(),
      'n1',
      await authority.issue('n1'),
      authority.ca,
    )
    await using secure = await startLiveNode({ tlsCert: cert, tlsKey: key })
    await using client = new BalsaClient({ endpoints: [secure.clientAddress], tls: { ca: authority.ca } })
    await requireLogin(client)
    const options = { ignoreHTTPSErrors: true, expectedErrors: /401/ }
    await using tab = await openConsole(browser, `https://${secure.clientAddress}`, '', options)
    const { page } = tab
    await page.getByLabel('User').fill('root')
    await page.getByLabel('Password').fill('a guess')
    await page.keyboard.press('Enter')
    await page.getByRole('alert').getByText('invalid user name or password').waitFor()
    await assertAccessible(page)
    await page.getByLabel('Password').fill('a long secret')
    await page.keyboard.press('Enter')
    await page.getByRole('button', { name: 'Log out root' }).click()
    await page.getByRole('heading', { name: 'Log in' }).waitFor()
  })

  it('revokes the tokens that its logins issued, but not a pasted one', async () => {
    await using node = await startLiveNode()
    const address = node.clientAddress
    await using client = new BalsaClient({ endpoints: [address] })
    await requireLogin(client)
    const isValid = async (token: string) =>
      (await callConsole(address, 'session', {}, token)).access === 'logged-in'
    await using tab = await openConsole(browser, address, '', { expectedErrors: /net::ERR_|401/ })
    const { page } = tab
    const issued: string[] = []
    page.on('response', async (response) => {
      if (response.url().endsWith('/login')) issued.push(((await response.json()) as { token: string }).token)
    })
    const countValid = async () => (await Promise.all(issued.map(isValid))).filter(Boolean).length
    await page.getByLabel('User').fill('root')
    await page.getByLabel('Password').fill('a long secret')
    await page.evaluate('document.forms[0].requestSubmit(), document.forms[0].requestSubmit()')
    await until('one of two tokens to be left', async () => issued.length === 2 && (await countValid()) === 1)

    await page.reload()
    await page.route('**/logout', (route) => route.abort(), { times: 1 })
    await page.getByRole('button', { name: 'Log out root' }).click()
    await page.getByRole('heading', { name: 'Your token may still be valid' }).waitFor()
    assert.equal(await page.evaluate('sessionStorage.length'), 0)
    await assertAccessible(page)
    await page.getByRole('button', { name: 'Try again' }).click()
    await page.getByRole('button', { name: 'Use a token' }).click()
    assert.equal(await countValid(), 0)

    const { token } = await callConsole(address, 'login', { user: 'root', password: 'a long secret' })
    await page.getByLabel('Token').fill(token)
    await page.keyboard.press('Enter')
    await page.getByRole('button', { name: 'Log out root' }).click()
    await page.getByRole('heading', { name: 'Log in' }).waitFor()
    assert.ok(await isValid(token))
  })

  it("logs in with an issuer's token", async () => {
    await using provider = await IdentityProvider.start()
    await using node = await startLiveNode()
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.changeAccessControl({
      action: 'setIssuer',
      issuer: 'sso',
      url: provider.url,
      audience: AUDIENCE,
    })
    const claims = [{ name: 'groups', value: 'shop' }]
    await client.changeAccessControl({ action: 'bind', issuer: 'sso', role: 'root', claims })
    await requireLogin(client)
    await using tab = await openConsole(browser, node.clientAddress)
    const { page } = tab
    await page.getByRole('button', { name: 'Use a token' }).click()
    await page.getByLabel('Token').fill(await provider.token('other'))
    await page.keyboard.press('Enter')
    await page.getByRole('alert').getByText('its audience must be').waitFor()
    await assertAccessible(page)
    await page.getByLabel('Token').fill(`Bearer ${await provider.token()}`)
    await page.keyboard.press('Enter')
    await page.getByRole('button', { name: 'Log out sso#web' }).waitFor()
  })

  it('does not prompt for a password over an insecure connection', async () => {
    await using plain = await startLiveNode({ advertise: 'node.test:7001' })
    await using client = new BalsaClient({ endpoints: [plain.clientAddress] })
    await requireLogin(client)
    await using tab = await openConsole(browser, plain.clientAddress.replace('127.0.0.1', 'node.test'))
    await tab.page.getByRole('heading', { name: 'Logging in requires TLS' }).waitFor()
    assert.equal(await tab.page.getByLabel('Password').count(), 0)
  })
})

async function requireLogin(client: BalsaClient): Promise<void> {
  await until('all features', async () => (await client.status()).nodes[0]?.featureLevel === NEWEST_LEVEL)
  await client.changeAccessControl({ action: 'addUser', user: 'root', password: 'a long secret' })
  await client.changeAccessControl({ action: 'grantRole', user: 'root', role: 'root' })
  await client.changeAccessControl({ action: 'enable' })
}
