import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import type { Browser, Page } from 'playwright-core'
import { CLI } from '../../bench/command.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { setLimit } from '../../src/client/admin/operator-call.ts'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { kubernetesPod } from '../support/kubernetes-object.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click()
const follow = (page: Page, name: string) => page.getByRole('link', { name }).click()
const see = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor()
const region = (page: Page, name: string) => page.getByRole('region', { name }).textContent()

describe('the Keys page', needs(BROWSER), () => {
  let browser: Browser
  let node: LiveNode
  let client: BalsaClient
  const open = (query: string) => openConsole(browser, node.clientAddress, `keys?${query}`)

  before(async () => {
    browser = await launchBrowser()
    node = await startLiveNode()
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })
  after(async () => {
    await browser.close()
    await client.close()
    await node.stop()
  })

  it('browses, searches, copies and deletes among 100,000 keys', async () => {
    for (let first = 100_000; first < 200_000; first += 10_000)
      await client.putMany(Array.from({ length: 10_000 }, (_, i) => [`users/${first + i}`, ''] as const))
    await using tab = await open('')
    const { page } = tab
    await follow(page, 'users/ 100,000 keys')
    await press(page, 'Next')
    await see(page, '100099')
    assert.equal(await page.getByRole('listitem').count(), 50)
    await press(page, 'Previous')
    await see(page, '100049')
    await page.getByLabel('Contains').fill('99999')
    await page.keyboard.press('Enter')
    await see(page, '1 result in 100,000 keys')
    await see(page, '199999')

    await page.getByLabel('Contains').clear()
    await page.getByLabel('Begins with').fill('users/15')
    await page.keyboard.press('Enter')
    await press(page, 'Copy all…')
    await page.getByLabel('New prefix').fill('users/25')
    assert.equal(await region(page, 'command'), 'balsa copy users/15 users/25')
    await see(page, `BALSA_ENDPOINTS=${new URL(page.url()).host}`)
    await press(page, 'Copy 10,000 keys')
    await see(page, 'Copied 10,000 keys.')
    await follow(page, 'users/')
    await see(page, '110,000 keys')
    await press(page, 'Delete all…')
    await press(page, 'Delete 110,000 keys')
    await see(page, 'No keys here.')
  })

  it('shows live changes, and both versions in a conflict', async () => {
    await using tab = await open('key=motto')
    const { page } = tab
    await see(page, 'Key not found')
    await client.put('motto', 'first\r\n', { ttlMs: 7200_000 })
    await see(page, /1h \d+m left/)
    await press(page, 'Edit')
    await page.getByLabel('New value').fill('mine\n')
    await client.put('motto', 'theirs')
    await press(page, 'Save')
    assert.equal(await page.getByLabel('Their version').inputValue(), 'theirs')
    assert.equal(await page.getByLabel('Your version').inputValue(), 'mine\n')
    assert.equal((await client.get('motto'))?.text(), 'theirs')
    await assertAccessible(page)
    await press(page, 'Replace their version')
    await see(page, 'Saved at revision')
    assert.equal((await client.get('motto'))?.text(), 'mine\r\n')
  })

  it('shows diffs in the history, and restores a deleted key', async () => {
    const { revision } = await client.put('pool', '{"size":1,"idle":5}')
    await client.put('pool', '{"size":2,"idle":5}')
    await using tab = await open('key=pool')
    const { page } = tab
    await follow(page, 'History')
    assert.equal(await page.locator('del').textContent(), '-   "size": 1,')
    assert.equal(await page.locator('ins').textContent(), '+   "size": 2,')
    await assertAccessible(page)
    await press(page, 'Delete…')
    await press(page, 'Delete')
    await page.getByText('Version 2').waitFor({ state: 'detached' })
    await page.getByRole('button', { name: `rev ${revision} created` }).click()
    await press(page, `Restore rev ${revision}…`)
    await press(page, 'Save')
    await see(page, 'Saved at revision')
    assert.equal((await client.get('pool'))?.text(), '{"size":1,"idle":5}')
  })

  it('warns before a copy or a restore makes a key permanent, and offers a TTL', async () => {
    await client.put('visits/1', 'here', { ttlMs: 3_600_000 })
    await using tab = await open('prefix=visits/&key=visits/1')
    const { page } = tab
    await press(page, 'Copy all…')
    await see(page, 'The copies never expire.')
    await page.getByLabel('New prefix').fill('stays/')
    await page.getByLabel('Keep TTLs').check()
    assert.equal(await region(page, 'command'), 'balsa copy --keep-ttl visits/ stays/')
    await press(page, 'Copy 1 key')
    await see(page, 'Copied 1 key.')
    const { lease, modRevision } = (await client.get('visits/1'))!
    assert.equal((await client.get('stays/1'))?.lease, lease)
    await client.delete('visits/1')
    await follow(page, 'History')
    await press(page, `Restore rev ${modRevision}…`)
    await see(page, 'It will never expire')
    await page.getByLabel('TTL (optional)').fill('1h')
    await press(page, 'Save')
    await see(page, 'Saved at revision')
    assert.ok((await client.get('visits/1'))?.lease)
  })

  it('edits minified JSON indented, and saves it minified unless told otherwise', async () => {
    await client.put('limits', '{"id":12345678901234567890,"on":true}')
    await using tab = await open('key=limits')
    const { page } = tab
    await press(page, 'Edit')
    const indented = '{\n  "id": 12345678901234567890,\n  "on": false\n}'
    assert.equal(await page.getByLabel('New value').inputValue(), indented.replace('false', 'true'))
    await page.getByLabel('New value').fill(indented)
    await press(page, 'Save')
    await see(page, 'Version 2')
    assert.equal((await client.get('limits'))?.text(), '{"id":12345678901234567890,"on":false}')
    await press(page, 'Edit')
    await page.getByLabel('Save minified').uncheck()
    await press(page, 'Save')
    await see(page, 'Version 3')
    assert.equal((await client.get('limits'))?.text(), indented)
  })

  it('creates a key with a TTL, and copies its value over plain HTTP', async () => {
    await using tab = await open('prefix=session:')
    const { page } = tab
    // As on any origin that is neither HTTPS nor loopback.
    await page.evaluate('delete Navigator.prototype.clipboard')
    await press(page, 'New key')
    await page.getByLabel('Name').fill('session:1')
    await page.getByLabel('New value').fill('{"é":1}')
    await page.getByLabel('TTL').fill('2')
    await see(page, 'Enter the TTL as a number with a unit')
    await page.getByLabel('TTL').fill('2h')
    assert.equal(await region(page, 'command'), `balsa cas --absent --ttl 2h session:1 '{"é":1}'`)
    await press(page, 'Save')
    await see(page, /1h 59m left/)
    await press(page, 'Copy')
    await see(page, 'Copied')
    await page.getByLabel('Contains').press('ControlOrMeta+v')
    assert.equal(await page.getByLabel('Contains').inputValue(), '{"é":1}')
  })

  it('shows a Kubernetes object, under a path that breaks only between its parts', async () => {
    const prefix = '/registry/apiextensions.k8s.io/customresourcedefinitions/system:controller:'
    await client.put(`${prefix}web-0`, Buffer.from(kubernetesPod(), 'latin1'))
    await using tab = await open(`prefix=${prefix}&key=${prefix}web-0`)
    const { page } = tab
    assert.match((await region(page, 'Value'))!, /^kind: Pod\n.*name: web-0\n.*nginx:1\.27/s)
    const parts = await page.getByRole('navigation', { name: 'Path' }).getByRole('link').all()
    const heights = await Promise.all(parts.map(async (part) => (await part.boundingBox())!.height))
    assert.deepEqual([parts.length, new Set(heights).size], [7, 1])
    await client.put(`${prefix}web-0`, Buffer.from(kubernetesPod().replace('1.27', '1.28'), 'latin1'))
    await see(page, 'Version 2')
    await follow(page, 'History')
    assert.equal(await page.locator('ins').textContent(), '+   nginx:1.28')
  })

  it('shows sizes and quotas, and explains a write that exceeds one', async () => {
    await client.put('teams/a/1', 'x'.repeat(2039))
    const quota = { prefix: Buffer.from('teams/a/'), maxKeys: 1, maxBytes: 0, mode: 'enforce' } as const
    await setLimit({ action: 'setQuota', quota }, { endpoints: [node.clientAddress], timeoutMs: 10_000 })
    await using tab = await openConsole(browser, node.clientAddress, 'keys?prefix=teams/', {
      expectedErrors: /429/,
    })
    const { page } = tab
    await follow(page, 'a/ 100% of quota 1 key 2.00 KiB')
    await see(page, '1 of 1 key')
    await assertAccessible(page)
    await press(page, 'New key')
    await page.getByLabel('Name').fill('teams/a/2')
    await press(page, 'Save')
    assert.match((await page.getByRole('alert').textContent())!, /quota.*"teams\/a\/"/)
    await see(page, 'balsa quota set')
  })

  it('shows markup as text, and a large value in chunks', async () => {
    const markup = '<img src=x onerror=alert(1)><script>alert(1)'
    await client.putMany([
      [markup, markup],
      ['large', 'x'.repeat(1_500_000)],
    ])
    await using tab = await open('')
    const { page } = tab
    await follow(page, markup)
    assert.equal(await region(page, 'Value'), markup)
    assert.equal(await page.locator('main img, main script').count(), 0)
    await assertAccessible(page)
    await follow(page, 'large')
    await see(page, '1,500,000 bytes')
    assert.equal((await region(page, 'Value'))?.length, 32 * 1024)
  })

  it('shows commands that run unmodified in a shell, including for binary keys and leases', async () => {
    await client.put('leased', '', { ttlMs: 3600_000 })
    await using tab = await open('key=leased')
    const { page } = tab
    const value = `it's "$HOME"\n\`echo é\` \\`
    const runCommand = async (): Promise<void> => {
      await page.getByLabel('New value').fill(value)
      const script = `balsa() { "$NODE" "$CLI" "$@"; }; ${await region(page, 'command')}`
      const env = { NODE: process.execPath, CLI, BALSA_ENDPOINTS: node.clientAddress }
      await promisify(execFile)('/bin/sh', ['-c', script], { env })
      await press(page, 'Cancel')
    }
    await press(page, 'Edit')
    await runCommand()
    await see(page, /Version 2.*lease/)
    for (const name of ['-dash', '\\xff\\x00']) {
      await press(page, 'New key')
      await page.getByLabel('Name').fill(name)
      await runCommand()
    }
    for (const key of ['leased', '-dash', Uint8Array.of(0xff, 0)])
      assert.equal((await client.get(key))?.text(), value)
    await follow(page, '\\xff\\x00')
    await see(page, 'Version 1')
    assert.equal(await region(page, 'Value'), value)
  })
})
