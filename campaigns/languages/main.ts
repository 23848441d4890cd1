// Follows docs/other-languages.md as a new user would: its commands generate the stubs, and create the user and the
// token. The examples then run against three node processes with TLS and access control.
import { Command, InvalidArgumentError } from 'commander'
import { provide } from '../../scripts/checks/needs.mjs'
import { isInstalled } from '../../test/support/programs.ts'
import { countThroughKills } from './counting.ts'
import { build, EXAMPLES, failedProbe, prepareWorkspace, PYTHON, type Example } from './examples.ts'
import { startSecureCluster } from './secure-cluster.ts'
import { loseLeases, outlastPause, shareJob, shareLock } from './sharing.ts'
import { resumeWatch, runGrpcurl } from './snippets.ts'

const { kills, only = '' } = new Command('npm run campaign -- languages')
  .description(
    'Builds the examples for Python, Go and grpc-js in .cache, and runs them while leaders are killed.',
  )
  .option('--kills <count>', 'the number of leaders to kill while they count', parseCount, 100)
  .option('--only <pattern>', 'after the builds, run only the checks whose names match')
  .parse()
  .opts<{ readonly kills: number; readonly only?: string }>()

const counts = { passed: 0, failed: 0, skipped: 0 }

function parseCount(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('Expected a whole number, such as 5.')
  return Number(text)
}

/** Its signal kills the programs that it leaves behind. */
type Check = (signal: AbortSignal) => Promise<void>

async function report(name: string, body: Check): Promise<void> {
  const ended = new AbortController()
  const end = (): void => ended.abort()
  process.once('exit', end)
  const startedAt = performance.now()
  try {
    await body(ended.signal)
    counts.passed++
    console.log(`ok    ${name} (${Math.round((performance.now() - startedAt) / 1000)} s)`)
  } catch (error) {
    counts.failed++
    console.log(`failed: ${name}: ${error instanceof Error ? error.message : String(error)}`)
  } finally {
    process.off('exit', end)
    end()
  }
}

async function check(name: string, body: Check): Promise<void> {
  if (new RegExp(only).test(name)) await report(name, body)
}

function skip(what: string, why: string): void {
  counts.skipped++
  console.log(`######## SKIPPED: ${what}: ${why} ########`)
}

async function buildExamples(): Promise<Example[]> {
  prepareWorkspace()
  const built: Example[] = []
  for (const example of EXAMPLES) {
    const probe = await failedProbe(example)
    if (probe !== undefined) skip(`everything in ${example.name}`, `"${probe}" fails`)
    else
      await report(`${example.name} builds as the manual says`, async () => {
        await build(example)
        built.push(example)
      })
  }
  return built
}

async function runExamples(examples: readonly Example[]): Promise<void> {
  await using cluster = await startSecureCluster()
  if (await isInstalled('grpcurl', '-version'))
    await check("the manual's grpcurl lines", () => runGrpcurl(cluster))
  else skip("the manual's grpcurl lines", 'grpcurl is not installed')
  if (examples.length === 0) return
  if (examples.includes(PYTHON))
    await check("the manual's watch resumes", (signal) => resumeWatch(cluster, signal))
  await check(`the examples count exactly through ${kills} leader kills`, (signal) =>
    countThroughKills(cluster, examples, kills, signal),
  )
  await check('they share a lock with the library, and skip its job', (signal) =>
    shareLock({ cluster, examples, signal }),
  )
  for (const runner of examples)
    await check(`${runner.name} runs a job for all`, (signal) =>
      shareJob({ cluster, examples, signal }, runner),
    )
  for (const id of cluster.ids)
    await check(`they hold and wait while ${id} is paused`, (signal) =>
      outlastPause({ cluster, examples, signal }, id),
    )
  await check('they stop when their leases are lost', (signal) => loseLeases({ cluster, examples, signal }))
}

// Without a handler, there would be no exit event.
process.once('SIGTERM', () => process.exit(143))
process.env.PATH = provide(['go', 'protoc', 'grpcurl'], process.env).PATH
await runExamples(await buildExamples())
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exit(counts.failed === 0 ? 0 : 1)
