import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import type { Browser, Page } from 'playwright-core'
import { CLI } from '../../bench/command.ts'
import { BalsaClient } from '../../src/index.ts'
import { STAMP_VALID_MS } from '../../src/wire/keys/times.ts'
import { assertAccessible, launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { until } from '../support/until.ts'

const MARKUP = '<img src=x>'

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click()
const see = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor()

async function showSince(page: Page, time: string): Promise<void> {
  await page.getByLabel('Changes since').fill(time)
  await press(page, 'Show')
}

describe('values, times and changes on the Keys page', needs(BROWSER), () => {
  let browser: Browser
  let node: LiveNode
  let client: BalsaClient
  const open = (query: string) =>
    openConsole(browser, node.clientAddress, `keys?${query}`, { timezoneId: 'Asia/Kolkata' })

  before(async () => {
    browser = await launchBrowser()
    node = await startLiveNode()
    await allFeatures([node])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })
  after(async () => {
    await browser.close()
    await client.close()
    await node.stop()
  })

  it('lists the start of each value as text, and reads it again only after a change', async () => {
    const values = {
      binary: Buffer.of(0, 255),
      count: '41',
      empty: '',
      html: `${MARKUP}\n\u202e`,
      long: `a${'é'.repeat(9000)}`,
    }
    for (const [name, value] of Object.entries(values)) await client.put(`v/${name}`, value)
    await using tab = await open('prefix=v/')
    const { page } = tab
    await page.getByRole('link', { name: 'count 41' }).waitFor()
    const request = page.waitForRequest(/previewKeys/)
    await client.increment('v/count')
    assert.deepEqual((await request).postDataJSON(), { keys: ['v/count'] })
    await page.getByRole('link', { name: 'count 42' }).waitFor()
    assert.deepEqual(await page.locator('.keys-preview').allTextContents(), [
      '0x00ff (2 B)',
      '42',
      '(empty)',
      `${MARKUP} \\xe2\\x80\\xae`,
      `a${'é'.repeat(59)}…`,
    ])
    await page.setViewportSize({ width: 320, height: 640 })
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
  })

  it('shows when a key was created and changed, and marks approximate and unknown times', async () => {
    const startedAt = Date.now()
    await client.put('timed', '1')
    const { revision } = await client.put('timed', '2')
    const endedAt = Date.now()
    await using tab = await open('key=timed&view=history')
    const { page } = tab
    await page.locator('time').nth(3).waitFor()
    for (const text of await page.locator('time').allTextContents()) {
      const ms = Date.parse(`${text}+05:30`)
      assert.ok(ms > startedAt - 3000 && ms <= endedAt, text)
    }
    await page.route(/keyHistory/, async (route) => {
      const changes = [revision, revision - 1].map((modRevision) => ({ modRevision }))
      await route.fulfill({ json: { changes, times: { [revision]: { ms: 0, latestMs: 60_000 } } } })
    })
    await see(page, 'about 1970-01-01 05:31:01')
    await see(page, 'time unknown')
  })

  it('shows the old and new values since a time, with the commands', async () => {
    for (const name of ['edited', 'gone', 'kept']) await client.put(`config/${name}`, 'old')
    const sinceMs = Date.now() + STAMP_VALID_MS + 100
    await until('the last timestamp to expire', () => Date.now() > sinceMs)
    await client.put('config/edited', 'interim')
    await client.put('config/edited', MARKUP)
    await client.delete('config/gone')
    await client.put('config/new', 'born')
    await client.put('configured', 'elsewhere')
    await using tab = await open('prefix=config/')
    const { page } = tab
    await press(page, 'Changes')
    await see(page, '4 keys changed since')
    await showSince(page, new Date(sinceMs).toISOString())
    await see(page, '3 keys changed since')
    assert.deepEqual(await page.locator('td.main').allTextContents(), [
      ...['config/new', 'did not exist', 'born'],
      ...['config/gone', 'old', 'deleted'],
      ...['config/edited', 'old', MARKUP],
    ])
    await assertAccessible(page)
    await press(page, 'Diff of config/edited')
    assert.equal(await page.getByRole('region', { name: 'Old and new' }).textContent(), `- old+ ${MARKUP}`)
    await press(page, 'Close')
    const run = async (name: string): Promise<string> => {
      const script = `balsa() { "$NODE" "$CLI" "$@"; }; ${await page.getByRole('region', { name }).textContent()}`
      const env = { NODE: process.execPath, CLI, BALSA_ENDPOINTS: node.clientAddress }
      return (await promisify(execFile)('/bin/sh', ['-c', script], { env })).stdout
    }
    assert.deepEqual((await run('Equivalent command')).match(/(?<=config\/)\w+/g), [
      'edited',
      'edited',
      'gone',
      'new',
    ])
    await run('Undo')
    for (const [name, value] of Object.entries({ edited: 'old', gone: 'old', kept: 'old', new: undefined }))
      assert.equal((await client.get(`config/${name}`))?.text(), value)
    await page.setViewportSize({ width: 320, height: 640 })
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 320)
  })

  it('pauses in a long list, and explains a time that it cannot use', async () => {
    const { revision } = await client.putMany(
      Array.from({ length: 230 }, (_, i) => [`bulk/${i}`, 'a'] as const),
    )
    await client.put('bulk/0', 'b')
    await using tab = await open('prefix=bulk/&since=1d')
    const { page } = tab
    await see(page, /200 keys changed .* not included yet/)
    await press(page, 'Continue')
    await see(page, '230 keys changed')
    assert.match(
      await page.locator('tbody tr').first().innerText(),
      /bulk\/0\s+did not exist\s+b\s[^]*2 changes/,
    )
    await showSince(page, 'teatime')
    await see(page, 'Expected an age')
    await showSince(page, '2999-01-01')
    await see(page, 'is in the future')
    await client.compact(revision)
    await press(page, '1h')
    await see(page, /compacted. The earliest available time is \d{4}-/)
    await page.getByRole('link', { name: 'Show all retained changes' }).click()
    await see(page, '1 key changed in the retained history')
  })
})
