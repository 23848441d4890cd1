// Measures the console's page Keys on three nodes with a million keys: `npm run bench -- keys-page`.
import { availableParallelism, loadavg } from 'node:os'
import { Command } from 'commander'
import { launchBrowser, openConsole } from '../test/support/browser.ts'
import { startBalsa } from './clusters/balsa.ts'

const FOLDERS = 100
const KEYS_PER_FOLDER = 10_000
const RUNS = 5

/** Resolves to the milliseconds from the start of navigation until a frame with rows of keys has been painted. */
const PAINTED = `new Promise(function check(resolve) {
  requestAnimationFrame(() => document.querySelector('.keys-rows a') ? setTimeout(() => resolve(performance.now())) : check(resolve))
})`

new Command('npm run bench -- keys-page')
  .description("Measure how long the console's Keys page takes to load with a million keys. Needs Chromium.")
  .parse()

await using cluster = await startBalsa()
const { client } = cluster
for (let folder = 0; folder < FOLDERS; folder++)
  await client.putMany(
    Array.from({ length: KEYS_PER_FOLDER }, (_, i) => [`tenant-${folder}/user-${i}`, `{"id":${i}}`] as const),
  )

await using browser = await launchBrowser()
for (const [name, route] of [
  ['first page of folders, with counts', 'keys'],
  ['search for the last key', `keys?part=${FOLDERS - 1}/user-${KEYS_PER_FOLDER - 1}`],
]) {
  const times: number[] = []
  for (let run = 0; run < RUNS; run++) {
    // Each tab starts with an empty cache.
    await using tab = await openConsole(browser, cluster.endpoints[run % cluster.endpoints.length]!, route)
    times.push(Math.round(await tab.page.evaluate<number>(PAINTED)))
  }
  console.log(`${name}: ${times.join(', ')} ms`)
}
console.log(
  `${availableParallelism()} cores, load average ${loadavg()[0]!.toFixed(1)}, Node ${process.version}`,
)
