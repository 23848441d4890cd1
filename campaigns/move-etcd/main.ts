import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Command } from 'commander'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { PROGRAMS } from '../../bench/etcd/preconditions.ts'
import { integerParser } from '../../src/cli/input/option-values.ts'
import { balsa } from '../../test/cli/support/balsa.ts'
import { allFeatures, startLiveNode } from '../../test/support/live-cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { Rng } from '../sim/engine/rng.ts'
import { contentsOf, History } from './history.ts'

const whole = integerParser(0, 2 ** 31)
const {
  seed: first,
  seeds,
  steps,
} = new Command('npm run campaign -- move-etcd')
  .description(
    'Migrates random histories from etcd to Balsa by snapshot and by standby, through an archive, and back. ' +
      'Compares the contents after each step.',
  )
  .option('--seed <seed>', 'first seed', whole, 1)
  .option('--seeds <count>', 'number of seeds, each run on fresh stores', whole, 10)
  .option('--steps <count>', 'maximum number of requests per store', whole, 150)
  .parse()
  .opts<{ seed: number; seeds: number; steps: number }>()

const { ETCDCTL = 'etcdctl', ETCDUTL = 'etcdutl' } = process.env
const FLAGS = [
  '--heartbeat-interval',
  '10',
  '--election-timeout',
  '100',
  '--unsafe-no-fsync',
  '--bcrypt-cost',
  '4',
]
const [port] = await reservePorts(1)
const counts = { passed: 0, failed: 0, skipped: 0 }

// Exit explicitly so that etcd is stopped too.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const missing = [PROGRAMS.etcd.file, ETCDCTL, ETCDUTL].filter((file) => spawnSync(file, ['--help']).error)
if (missing.length > 0) {
  console.log(
    `######## SKIPPED: not found: ${missing.join(', ')}. Put them on the PATH, or set ETCD, ETCDCTL and ETCDUTL ########`,
  )
  counts.skipped = 1
} else for (let seed = first; seed < first + seeds; seed++) await checkSeed(seed)
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exit(counts.failed > 0 ? 1 : 0)

async function checkSeed(seed: number): Promise<void> {
  const dir = temporaryDirectory()
  try {
    await roundTrip(new History(new Rng(seed)), dir)
    counts.passed++
  } catch (error) {
    counts.failed++
    console.log(`\nfailed: move-etcd: seed ${seed}\n${(error as Error).stack}`)
    console.log(`to reproduce: npm run campaign -- move-etcd --seed ${seed} --seeds 1 --steps ${steps}`)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

async function roundTrip(history: History, dir: string): Promise<void> {
  const [there, back, data] = [join(dir, 'there.db'), join(dir, 'back.db'), join(dir, 'balsa')]
  const run = (file: string, ...args: string[]) => promisify(execFile)(file, args, { timeout: 60_000 })
  const assertSame = async (copy: string, original: string): Promise<void> => {
    const from = history.compacted + 1
    const [found, expected] = await Promise.all([contentsOf(copy, from), contentsOf(original, from)])
    for (const [what, value] of expected) assert.deepEqual({ [what]: found.get(what) }, { [what]: value })
  }

  await using old = await startEtcd({ dir: join(dir, 'old'), nodes: 1, basePort: port!, flags: FLAGS })
  const { address } = old.nodes[0]!
  await history.extend(address, steps >> 1)
  await using standby = await startLiveNode({ clusterName: 'standby' })
  await allFeatures([standby])
  await succeed('follow', `etcd://${address}`, '--endpoints', standby.clientAddress)
  await history.extend(address, steps >> 1)
  await assertFollows(standby.clientAddress, address)

  await run(ETCDCTL, '--endpoints', address, 'snapshot', 'save', there)
  const place = ['--node', 'n1', '--members', 'n1', '--data', data, '--cluster-name', 'moved']
  await succeed('restore', there, '--final', ...place)
  await using node = await startLiveNode({ data, clusterName: 'moved' })
  await allFeatures([node])
  await assertSame(node.clientAddress, address)

  const [archive, atNode] = [join(dir, 'archive'), ['--endpoints', node.clientAddress]]
  await succeed('archive', 'start', archive, ...atNode)
  await until('the first base', async () =>
    /up to date/.test((await balsa('archive', 'status', ...atNode)).text),
  )
  await history.extend(node.clientAddress, steps)
  await succeed('archive', 'stop', ...atNode)
  await assertRestores(archive, node.clientAddress, join(dir, 'restored'))

  await run(ETCDCTL, '--endpoints', node.clientAddress, 'snapshot', 'save', back)
  const peer = 'http://127.0.0.1:2380'
  const alone = ['--name', 'n1', '--initial-cluster', `n1=${peer}`, '--initial-advertise-peer-urls', peer]
  await run(ETCDUTL, 'snapshot', 'restore', back, '--data-dir', join(dir, 'new', 'n1'), ...alone)
  await using again = await startEtcd({ dir: join(dir, 'new'), nodes: 1, basePort: port!, flags: FLAGS })
  await assertSame(again.nodes[0]!.address, node.clientAddress)
}

/** A standby has the keys and their leases, but neither users nor old history. */
async function assertFollows(standby: string, source: string): Promise<void> {
  const expected = await contentsOf(source, Infinity)
  await until('the standby', async () => {
    const { exitCode, text } = await balsa('follow', '--json', '--endpoints', standby)
    const reached = exitCode === 0 && (JSON.parse(text) as { follow: { revision: number } }).follow.revision
    return reached === expected.get('revision')
  })
  const found = await contentsOf(standby, Infinity)
  for (const [what, value] of expected) {
    const isUsedLease = what.startsWith('lease ') && (value as unknown[])[1] !== undefined
    if (what === 'keys' || isUsedLease) assert.deepEqual({ [what]: found.get(what) }, { [what]: value })
  }
}

/**
 * Asserts that the archive has no gap despite client compactions, and restores the same keys, leases and permissions.
 */
async function assertRestores(archive: string, original: string, data: string): Promise<void> {
  await succeed('archive', 'verify', archive)
  await succeed(
    'restore',
    archive,
    '--node',
    'n1',
    '--members',
    'n1',
    '--data',
    data,
    '--cluster-name',
    'restored',
  )
  await using node = await startLiveNode({ data, clusterName: 'restored' })
  await allFeatures([node])
  const [found, expected] = [
    await contentsOf(node.clientAddress, Infinity),
    await contentsOf(original, Infinity),
  ]
  for (const contents of [found, expected]) contents.delete('revision')
  assert.deepEqual(found, expected)
}

async function succeed(...args: string[]): Promise<void> {
  const { exitCode, errors, text } = await balsa(...args)
  assert.equal(exitCode, 0, `balsa ${args.join(' ')}: ${text}${errors}`)
}
