// User programs, kept as text because they import packages that this clone does not have.

/** Exercises streams, timers and `AbortSignal`, where runtimes differ most. Its arguments are a namespace and the client's options. */
export const RUNTIME_PROGRAM = `
import process from 'node:process'
import { BalsaClient, BalsaError } from 'balsa-client'

const [name, options] = process.argv.slice(2)
const root = new BalsaClient({ timeoutMs: 30_000, ...JSON.parse(options) })
const client = root.namespace(name + '/')
// Unlike a watch, this fails if it cannot connect.
await client.get('jobs/1')
const watch = client.watch({ prefix: 'jobs/' })
await watch.begun
await client.put('jobs/1', 'wash')
for await (const { entry } of watch) {
  console.log(entry.text())
  break
}
await client.put('large', new Uint8Array(1_000_000))
console.log((await client.get('large')).value.length)
const lock = await client.lock('lock')
console.log(await client.lock('lock', { waitMs: 0 }).catch((error) => error instanceof BalsaError && error.code))
await lock.release()
console.log(await client.get('large', { signal: AbortSignal.abort() }).catch((error) => error.name))
await root.close()
`

/** Runs a job once through every client entry point, with a failover after the first. */
export const JOB_PROGRAM = `
import { createRequire } from 'node:module'
import { startTestCluster } from 'balsa/testing'

const cluster = await startTestCluster({ nodes: 3 })
let runs = 0
const job = () => void runs++
await cluster.client({ timeoutMs: 30_000 }).runOnce('report', job, { rememberMs: Infinity })
await (await cluster.leader()).kill()
for (const name of ['balsa', 'balsa/grpc-js', 'balsa-client', 'balsa-client/grpc-js']) {
  for (const { BalsaClient } of [await import(name), createRequire(import.meta.url)(name)]) {
    const client = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 30_000 })
    await client.runOnce('report', job, { rememberMs: Infinity })
    await client.close()
  }
}
process.report.excludeNetwork = true
const addons = process.report.getReport().sharedObjects.filter((path) => /level.*[.]node$/.test(path))
console.log(JSON.stringify({ runs, levelDbs: addons.length }))
await cluster.stop()
`

/** Loads the compressed packages, and whatever the installed code passes to `import()`. Prints their names. */
export const LAZY_PROGRAM = String.raw`
import { readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'
import 'balsa/chaos'
import 'balsa/check'
import 'balsa/server'

const dist = new URL('.', import.meta.resolve('balsa'))
const { loadPackage } = await import(new URL('workarounds/load-package.js', dist))
for (const file of readdirSync(new URL('resources', dist)).filter((name) => name.endsWith('.cjs.gz'))) {
  loadPackage(file.replace('.cjs.gz', ''))
  console.log(file)
}
for (const file of readdirSync(dist, { recursive: true }).filter((name) => name.endsWith('.js'))) {
  const url = new URL(file, dist)
  for (const [, name] of readFileSync(url, 'utf8').matchAll(/\bimport\("([^":]+)"\)/g)) {
    const path = createRequire(url).resolve(name)
    await import(path === name ? name : pathToFileURL(path))
    console.log(name)
  }
}
`
