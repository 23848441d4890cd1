import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Command } from 'commander'
import { startEtcd } from '../../../bench/etcd/etcd-cluster.ts'
import { PROGRAMS } from '../../../bench/etcd/preconditions.ts'
import { wholeNumber } from '../../../src/cli/option-values.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { allFeatures, startLiveNode } from '../../support/live-cluster.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryFolder } from '../../support/temporary-folder.ts'
import { Dice } from '../sim/engine/dice.ts'
import { contentsOf, History } from './history.ts'

const whole = wholeNumber(0, 2 ** 31)
const {
  seed: first,
  seeds,
  steps,
} = new Command('npm run move-etcd --')
  .description(
    'Moves random histories from etcd to Balsa and back by snapshots, and compares after each move.',
  )
  .option('--seed <seed>', 'the first seed', whole, 1)
  .option('--seeds <count>', 'how many seeds, each with new stores', whole, 10)
  .option('--steps <count>', 'the most requests to each store', whole, 150)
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

// So that etcd ends, too.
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
  const dir = temporaryFolder()
  try {
    await thereAndBack(new History(new Dice(seed)), dir)
    counts.passed++
  } catch (error) {
    counts.failed++
    console.log(`\nfailed: move-etcd: seed ${seed}\n${(error as Error).stack}`)
    console.log(`again: npm run move-etcd -- --seed ${seed} --seeds 1 --steps ${steps}`)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

async function thereAndBack(history: History, dir: string): Promise<void> {
  const [there, back, data] = [join(dir, 'there.db'), join(dir, 'back.db'), join(dir, 'balsa')]
  const run = (file: string, ...args: string[]) => promisify(execFile)(file, args, { timeout: 60_000 })
  const assertSame = async (copy: string, original: string): Promise<void> => {
    const from = history.compacted + 1
    const [found, expected] = await Promise.all([contentsOf(copy, from), contentsOf(original, from)])
    for (const [what, value] of expected) assert.deepEqual({ [what]: found.get(what) }, { [what]: value })
  }

  await using old = await startEtcd(join(dir, 'old'), port!, 1, FLAGS)
  const { address } = old.members()[0]!
  await history.extend(address, steps)
  await run(ETCDCTL, '--endpoints', address, 'snapshot', 'save', there)
  const place = ['--node', 'n1', '--members', 'n1', '--data', data, '--cluster-name', 'moved']
  const restored = await balsa('restore', there, '--final', ...place)
  assert.equal(restored.exitCode, 0, restored.errors)
  await using node = await startLiveNode({ data, clusterName: 'moved' })
  await allFeatures([node])
  await assertSame(node.clientAddress, address)

  await history.extend(node.clientAddress, steps)
  await run(ETCDCTL, '--endpoints', node.clientAddress, 'snapshot', 'save', back)
  const peer = 'http://127.0.0.1:2380'
  const alone = ['--name', 'e1', '--initial-cluster', `e1=${peer}`, '--initial-advertise-peer-urls', peer]
  await run(ETCDUTL, 'snapshot', 'restore', back, '--data-dir', join(dir, 'new', 'e1'), ...alone)
  await using again = await startEtcd(join(dir, 'new'), port!, 1, FLAGS)
  await assertSame(again.members()[0]!.address, node.clientAddress)
}
