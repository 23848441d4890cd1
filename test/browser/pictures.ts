// `npm run pictures` regenerates the screenshots in docs/console.md, using its own cluster.
// PICTURES=keys,history selects some of them.
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { Page } from 'playwright-core'
import { BalsaClient } from '../../src/index.ts'
import { launchBrowser, openConsole } from '../support/browser.ts'
import { npmStart } from '../support/npm-start.ts'

/** The duration of the load that the plots show, in milliseconds. */
const LOAD_MS = 45_000

const KEY = 'shop/checkout.json'

await using browser = await launchBrowser()
await using cluster = await npmStart()
const endpoints = [...cluster.addresses.values()]
await using client = new BalsaClient({ endpoints, name: 'checkout', timeoutMs: 30_000 })

await fill()
await take('keys', `keys?prefix=shop/&key=${KEY}`, (page) => page.getByText('currency').nth(1).waitFor())
await take('history', `keys?prefix=shop/&key=${KEY}&view=history`, async (page) => {
  await page.emulateMedia({ colorScheme: 'dark' })
  await page.locator('ins').first().waitFor()
})
await take('changes', 'keys?prefix=shop/', async (page) => {
  // Changes in the two seconds before a time may be included.
  await setTimeout(3000)
  const since = new Date().toTimeString().slice(0, 8)
  await client.put('shop/banner', 'Free delivery forever')
  await client.delete('shop/flags/3')
  await client.put('shop/discount', '90')
  // Give a follower time to apply them.
  await page.getByText('discount').waitFor()
  await page.getByRole('button', { name: 'Changes' }).click()
  await page.getByLabel('Changes since').fill(since)
  await page.keyboard.press('Enter')
  await page.getByText(/^3 keys changed/).waitFor()
})
await take('cluster', 'cluster', load)
await take('clients', 'clients', async (page) => {
  await using lister = new BalsaClient({ endpoints, name: 'cart-report' })
  for (const until = performance.now() + 5000; performance.now() < until;)
    await Promise.all([lister.scan({ prefix: 'shop/carts/' }).toArray(), client.get(KEY)])
  await page.getByRole('button', { name: 'Pause' }).click()
})
await take('locks', 'locks', async (page) => {
  await client.elect('shop/scheduler', { value: '10.0.4.17:8080' })
  await client.lock('shop/migration')
  // It is still waiting when the client closes.
  client.lock('shop/migration').catch(() => {})
  await page.getByText('1 waiting').click()
})
await take('raft', 'raft', async (page) => {
  await page.getByRole('button', { name: 'Crash n1' }).waitFor()
  await client.transferLeader()
  await client.put('shop/banner', 'Closed on Sunday')
  await page
    .getByRole('cell', { name: /votes for/ })
    .first()
    .waitFor()
  // Give the page time to show the write as well.
  await setTimeout(2000)
})

async function take(name: string, route: string, prepare: (page: Page) => Promise<void>): Promise<void> {
  if (process.env.PICTURES?.split(',').includes(name) === false) return
  await using tab = await openConsole(browser, endpoints[0]!, route, {
    viewport: { width: 1280, height: 560 },
  })
  await prepare(tab.page)
  const path = join(import.meta.dirname, `../../docs/console-${name}.png`)
  await tab.page.screenshot({ path, fullPage: true })
  console.log(path)
}

async function fill(): Promise<void> {
  for (const [folder, count] of Object.entries({ carts: 1840, flags: 12, services: 6 }))
    await client.putMany(Array.from({ length: count }, (_, i) => [`shop/${folder}/${i}`, '{}'] as const))
  await client.put('shop/banner', 'Free delivery today', { ttlMs: 3600_000 })
  for (const size of [4, 8, 16])
    await client.put(
      KEY,
      JSON.stringify({ currency: 'EUR', payments: ['card', 'invoice'], pool: { size, idleSeconds: 30 } }),
    )
}

/** Reads and writes at a rate that rises and falls. */
async function load(): Promise<void> {
  const until = performance.now() + LOAD_MS
  while (performance.now() < until) {
    const calls = Array.from({ length: 100 + 60 * Math.sin(performance.now() / 4000) }, (_, i) =>
      i % 4 === 0 ? client.put(`shop/carts/${i}`, '{}') : client.get(KEY),
    )
    await Promise.all([...calls, setTimeout(100)])
  }
}
