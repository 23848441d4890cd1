import { setTimeout as sleep } from 'node:timers/promises'
import type { Page } from 'playwright-core'
import { launchBrowser, openConsole } from '../test/support/browser.ts'
import { startBalsa } from './clusters/balsa.ts'
import type { NodeProcess } from './clusters/node.ts'
import { usageOf } from './processes.ts'

const TABS = 10

/** The pages by name. Cluster comes last because one of its tabs is reused to observe the killed nodes. */
const ROUTES = { Keys: 'keys?prefix=users/&key=users/1', Raft: 'raft', Cluster: 'cluster' }

/** The duration of each CPU measurement. The node first gets half as long to settle. */
const MEASURE_MS = 30_000

/** Measures the leader's CPU usage with visible tabs of each page, and how quickly a tab shows a killed node. */
export async function measureConsole({
  basePort,
}: {
  readonly basePort: number
}): Promise<Record<string, string>> {
  await using cluster = await startBalsa({ basePort })
  const { client } = cluster
  await using browser = await launchBrowser()
  const { leader: leaderId, term } = await client.status()
  const leader = cluster.nodes.find(({ id }) => id === leaderId)!
  await client.putMany(Array.from({ length: 1000 }, (_, i) => [`users/${i}`, `user ${i}`] as const))
  const costs = { 'leader without tabs, % of a core': await percentOfCore(leader) } as Record<string, string>
  const pages: Page[] = []
  for (const [name, route] of Object.entries(ROUTES)) {
    await Promise.all(pages.splice(0).map((page) => page.close()))
    while (pages.length < TABS) pages.push((await openConsole(browser, leader.address, route)).page)
    costs[`leader with ${TABS} tabs of ${name}, % of a core`] = await percentOfCore(leader)
  }
  if ((await client.status()).term !== term)
    throw new Error('the leader changed during the measurement: run it again')
  // With ten tabs rendering concurrently, the result would depend on this machine's CPU count.
  const page = pages.pop()!
  await Promise.all(pages.map((other) => other.close()))
  const follower = cluster.nodes.find((node) => node !== leader)!
  return {
    ...costs,
    'killed follower shown after, ms': await timeToShow(page, follower, '.cluster-node.bad'),
    'killed serving node shown after, ms': await timeToShow(page, leader, '.cluster-lost'),
  }
}

async function percentOfCore({ pid }: NodeProcess): Promise<string> {
  await sleep(MEASURE_MS / 2)
  const before = usageOf(pid)
  if (before === undefined) throw new Error('measuring CPU time requires /proc (Linux only)')
  await sleep(MEASURE_MS)
  return ((100 * (usageOf(pid)!.cpuMs - before.cpuMs)) / MEASURE_MS).toFixed(2)
}

/**
 * Kills a node and returns the milliseconds until the page shows it. The page records the time itself, because
 * querying it is slow.
 */
async function timeToShow(page: Page, node: NodeProcess, selector: string): Promise<string> {
  const observe = `void (window.shownAt = new Promise((resolve) => {
    const check = () => document.querySelector('${selector}') && resolve(Date.now())
    new MutationObserver(check).observe(document.body, { subtree: true, childList: true })
  }))`
  await page.evaluate(observe)
  // The worst case is right after a response.
  await page.waitForResponse('**/api/cluster')
  const killedAt = Date.now()
  await node.stop('SIGKILL')
  return String((await page.evaluate<number>('shownAt')) - killedAt)
}
