import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Command } from 'commander'
import { DIRECTORY_WITHOUT_SEGMENTS, inspectIdentity, writeIdentity } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { injected, injectionObstacle, type InjectedError } from '../../test/cluster/support/injection.ts'
import { Writer } from '../../test/cluster/support/writer.ts'
import { smallDiskObstacle } from '../../test/cluster/support/small-disk.ts'
import { TestCluster, type TestNode } from '../../test/support/cluster.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { fullDisk, lowSpace } from './full-disk.ts'
import { ERRORS, STEPS, type Phase, type Step } from './steps.ts'

/** How long a node may take to detect the fault, log it and exit. */
const EXIT_TIMEOUT_MS = 20_000

/** Nodes mostly wait for elections, and tracers for nodes. */
const CONCURRENCY = 3

/** Leaves the checkpoint at a clean stop as the only one, once the cluster has its identity. */
const NO_CHECKPOINTS = { '--checkpoint-interval-ms': '3600000' }

const EXIT_CODES: Readonly<Record<InjectedError, number>> = Object.freeze({ EIO: 5, ENOSPC: 6 })
const ERROR_PATTERNS = Object.freeze({
  EIO: /Input\/output error|EIO/,
  ENOSPC: /no space left on device\. Free up/,
})

const counts = { passed: 0, failed: 0, skipped: 0 }

const RUNS: Readonly<Record<Phase, (step: Step, error: InjectedError) => Promise<void>>> = Object.freeze({
  'first start': failsAlone,
  'start after kill -9': failsAlone,
  'start in format 3': failsAlone,
  writes: failsInCluster,
  rotation: failsWhileRotating,
  snapshot: failsInCluster,
  'clean stop': failsAlone,
})

/** Trims the log early and retains almost none of it. */
const SHORT_LOG = {
  '--checkpoint-interval-ms': '100',
  '--log-keep-bytes': '16KiB',
  '--log-tail-bytes': '16KiB',
}

async function check(name: string, run: () => Promise<void>): Promise<void> {
  const startedAt = performance.now()
  const took = (): string => `${((performance.now() - startedAt) / 1000).toFixed(1)} s`
  try {
    await run()
    counts.passed++
    console.log(`ok    ${name} (${took()})`)
  } catch (error) {
    counts.failed++
    console.log(`FAIL  ${name} (${took()})\n${error instanceof Error ? error.message : String(error)}`)
  }
}

function skip(what: string, why: string): void {
  counts.skipped++
  console.log(`SKIP  ${what}: ${why}`)
}

const program = new Command('npm run campaign -- disk-faults')
  .description('Inject write errors into real nodes. Needs strace and permission to mount.')
  .argument('[words...]', 'run only the steps whose name contains these words')
  .option('--both', 'try each step with both EIO and ENOSPC')
  .parse()
const { both } = program.opts<{ both?: boolean }>()
const filter = program.args.join(' ')
const steps = STEPS.filter(({ name, phase }) => `${phase}: ${name}`.includes(filter))
const obstacle = injectionObstacle()
if (obstacle !== undefined) skip('injected EIO and ENOSPC', obstacle)
else {
  const planned = steps.flatMap((step, i) => {
    const errors = both ? ERRORS : [ERRORS[i % ERRORS.length]!]
    return errors.map((error) => ({ step, error }))
  })
  await Promise.all(Array.from({ length: CONCURRENCY }, () => work(planned)))
}
if (filter === '' || filter === 'full') {
  const noMount = smallDiskObstacle()
  if (noMount !== undefined) skip('a full disk', noMount)
  else {
    await check('a full disk: exits with 6, and recovers when space is freed', fullDisk)
    await check('low on space: refuses writes, allows reads and deletes, recovers automatically', lowSpace)
  }
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed === 0 ? 0 : 1

async function work(planned: { step: Step; error: InjectedError }[]): Promise<void> {
  for (let next = planned.shift(); next !== undefined; next = planned.shift()) {
    const { step, error } = next
    const run = RUNS[step.phase]
    await check(`${step.phase}: ${step.name}: ${error}`, () => run(step, error))
  }
}

/** A single-node cluster: acknowledged writes exist only on its own disk. */
async function failsAlone(step: Step, error: InjectedError): Promise<void> {
  const flags = step.phase === 'clean stop' ? NO_CHECKPOINTS : { '--checkpoint-interval-ms': '100' }
  await using cluster = await TestCluster.create({ nodes: 1, electionMs: 300, flags })
  const [node] = cluster.nodes as [TestNode]
  const client = cluster.client({ timeoutMs: 30_000 })
  let writer: Writer | undefined
  if (step.phase === 'start after kill -9' || step.phase === 'start in format 3') {
    node.start()
    writer = new Writer(client, { prefix: 'a', inFlight: 4 })
    await writer.more(50)
    await new Promise((resolve) => setTimeout(resolve, 300)) // for a checkpoint or two
    await node.kill()
  }
  if (step.phase === 'start in format 3') {
    const disk = await NodeDisk.open(node.dataDir)
    await writeIdentity(disk, { ...(await inspectIdentity(disk)), formatVersion: DIRECTORY_WITHOUT_SEGMENTS })
  }
  if (step.phase === 'clean stop') {
    node.start()
    await client.put('first', 'x')
    await node.stop()
  }
  await withFault(node, step, error, async () => {
    if (step.phase !== 'clean stop') return
    writer = new Writer(client, { prefix: 'a', inFlight: 4 })
    await writer.more(50)
    await node.stop()
  })
  node.start()
  writer ??= new Writer(client, { prefix: 'a', inFlight: 4 })
  await writer.more(20)
  await writer.stop()
  await writer.verify(client)
}

/** A single node with small segments, which are trimmed early. */
async function failsWhileRotating(step: Step, error: InjectedError): Promise<void> {
  const flags = { ...SHORT_LOG, '--memory': '256MiB' }
  await using cluster = await TestCluster.create({ nodes: 1, electionMs: 300, flags })
  const [node] = cluster.nodes as [TestNode]
  const client = cluster.client({ timeoutMs: 60_000 })
  const writer = new Writer(client, { prefix: 'a', inFlight: 4, pauseMs: 5, valueBytes: 32 * 1024 })
  await withFault(node, step, error, async () => {})
  node.start()
  await writer.more(150)
  await writer.stop()
  await writer.verify(client)
}

/** One of three nodes fails under load: the others continue, and it recovers. */
async function failsInCluster(step: Step, error: InjectedError): Promise<void> {
  const snapshot = step.phase === 'snapshot'
  const flags = snapshot ? SHORT_LOG : { '--checkpoint-interval-ms': '200' }
  await using cluster = await TestCluster.start({ flags })
  const leader = await cluster.leader()
  const [victim] = cluster.othersThan(leader.id) as [TestNode]
  await victim.stop()
  if (snapshot) await leaveBehind(cluster)
  const client = cluster.client({ timeoutMs: 20_000 })
  const writer = new Writer(client, { prefix: 'a', inFlight: 4, pauseMs: 5 })
  await withFault(victim, step, error, async () => {})
  await writer.more(50)
  victim.start()
  await writer.more(20)
  await writer.stop()
  await cluster.converged()
  await writer.verify(cluster.client())
  assert.deepEqual([writer.failed, writer.unknown], [[], []], 'the client does not notice')
}

/** Writes until every log is trimmed past the stopped node, so that it needs a snapshot. */
async function leaveBehind(cluster: TestCluster): Promise<void> {
  const [{ lastIndex } = { lastIndex: 0 }] = await cluster.statuses()
  const client = cluster.client({ timeoutMs: 20_000 })
  const value = Buffer.alloc(1024, 'v')
  for (let from = 0; from < 2000; from += 500) {
    await client.putMany(Array.from({ length: 500 }, (_, i): [string, Buffer] => [`k${from + i}`, value]))
  }
  await cluster.until('the log to be trimmed', async () => {
    const statuses = await cluster.statuses()
    const cut = statuses.filter(({ firstIndex }) => (firstIndex ?? 0) > (lastIndex ?? 0) + 1)
    return cut.length === statuses.length || undefined
  })
}

/**
 * Starts the node with the fault injected. Asserts that the fault triggered, and that the node exited immediately and
 * logged why.
 */
async function withFault(
  node: TestNode,
  step: Step,
  error: InjectedError,
  meanwhile: () => Promise<void>,
): Promise<void> {
  const directory = temporaryDirectory()
  try {
    const output = join(directory, 'injected')
    const { call, nth } = step
    node.start({}, injected({ call, error, nth, paths: step.paths(node.dataDir), output }))
    const ended = node.ended
    await meanwhile()
    const end = await withTimeout(EXIT_TIMEOUT_MS, ended)
    const triggered = (await readFile(output, 'utf8')).split('\n').find((line) => line.includes('INJECTED'))
    if (end === undefined) {
      assert.fail(
        triggered === undefined ? 'the fault never triggered' : `the node kept running after ${triggered}`,
      )
    }
    assert.ok(
      triggered !== undefined,
      `the node exited with ${JSON.stringify(end)} before the fault triggered`,
    )
    const log = node.log.slice(-4000)
    assert.deepEqual(end, { code: EXIT_CODES[error], signal: null }, `${triggered}\n${log}`)
    assert.match(log, ERROR_PATTERNS[error])
  } finally {
    if (node.running) await node.kill()
  }
}

async function withTimeout<T>(milliseconds: number, promise: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), milliseconds)
  })
  try {
    return await Promise.race([promise, late])
  } finally {
    clearTimeout(timer)
  }
}
