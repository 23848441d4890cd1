import assert from 'node:assert/strict'
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runBalsa } from '../../bench/command.ts'
import { DIRECTORY_WITHOUT_SEGMENTS, inspectIdentity, writeIdentity } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { type Answers, recorded, unpackDirectory } from '../../test/recorded/recording.ts'
import { balsa } from '../../test/cli/support/balsa.ts'
import type { Flags } from '../../test/support/cluster.ts'
import { LoopDisk } from './loop-disk.ts'
import { type Machine, Rack } from './rack.ts'
import { aim, ANY_CALL, type Scenario, type ScenarioRun } from './scenario.ts'

const LARGE_VALUE_BYTES = 48 * 1024
const SMALL_SEGMENTS: Flags = { '--memory': '256MiB' }

/** The cut of one round: what it was aimed at, and the machines that lose power. */
type Cut = readonly [aim: string, machines: readonly Machine[]]

/** Repeats a cut under load. After each, all nodes must start by themselves and have every acknowledged write. */
async function repeat(rack: Rack, run: ScenarioRun, nextCut: () => Promise<Cut>, valueBytes?: number) {
  rack.powerOn()
  await rack.untilReady()
  await rack.startWriting(valueBytes)
  for (let cut = 0; cut < run.cuts; cut++) {
    const [call, machines] = await nextCut()
    await rack.cut(machines)
    run.counted(call)
    rack.powerOn()
    // The writes in flight are retried until they succeed. More would keep a lagging node from catching up.
    await rack.stopWriting()
    await rack.untilReady()
    await rack.startWriting(valueBytes)
  }
  await rack.verify()
  run.verified(rack.acknowledged)
}

/** Aims at a node's own work. Other nodes would repair a loss, so half of the clusters have only one. */
function during(pattern: RegExp, maxNth: number, valueBytes?: number, flags: Flags = {}): Scenario {
  return async (run) => {
    const { rng, type } = run
    await using rack = await Rack.create(type, rng.pick([1, 3]))
    rack.flags = flags
    const nextCut = async (): Promise<Cut> => {
      const victim = rng.pick(rack.machines)
      return [await aim(victim.tracer, pattern, maxNth, rng), rng.pick([[victim], rack.machines])]
    }
    await repeat(rack, run, nextCut, valueBytes)
  }
}

/** Stops a follower until it needs a snapshot, and aims at the state that it builds from that. */
function duringSnapshot(side: 'sender' | 'receiver'): Scenario {
  return async (run) => {
    const { rng, type } = run
    await using rack = await Rack.create(type, 3)
    const nextCut = async (): Promise<Cut> => {
      const leader = await rack.leader()
      const follower = rng.pick(rack.machines.filter((machine) => machine !== leader))
      await follower.node.stop()
      const behind = Math.max(...(await rack.cluster.statuses()).map(({ lastIndex }) => lastIndex ?? 0))
      await rack.cluster.until('the log to be trimmed', async () =>
        (await rack.cluster.statuses()).every(({ firstIndex }) => firstIndex! > behind + 1),
      )
      const known = readdirSync(follower.dataDir).filter((name) => name.startsWith('state-'))
      const isNewState = new RegExp(`/(?!(${known.join('|')})\\b)state-\\d+`)
      rack.powerOn()
      // Opening the new state takes about five calls, and the rest are chunks and the switch.
      const call = await aim(follower.tracer, isNewState, side === 'sender' ? 8 : 24, rng)
      return [call, side === 'sender' ? [await rack.leader()] : rng.pick([[follower], rack.machines])]
    }
    await repeat(rack, run, nextCut, 4096)
  }
}

/** Damages or empties a disk, and aims at what its node does until it has its vote back. */
const duringSelfRepair: Scenario = async (run) => {
  const { rng, type } = run
  await using rack = await Rack.create(type, 3)
  const endpoints = rack.machines.map(({ node }) => node.clientAddress).join(',')
  rack.flags = { '--self-repair': 'on', '--join': endpoints }
  await repeat(rack, run, async () => {
    const victim = rng.pick(rack.machines)
    const { dataDir, disk, node } = victim
    await node.kill()
    for (const name of readdirSync(disk.path))
      if (name.startsWith('data.')) rmSync(join(disk.path, name), { recursive: true })
    if (rng.chance(0.7)) writeFileSync(join(dataDir, 'peers'), 'damaged')
    else rmSync(dataDir, { recursive: true })
    disk.sync()
    rack.flags = { ...rack.flags, '--bootstrap': 'off' }
    rack.powerOn()
    return [await aim(victim.tracer, ANY_CALL, 90, rng), rng.pick([[victim], rack.machines])]
  })
}

/** Archives to a directory on a disk that loses power with the nodes. */
const duringArchiving: Scenario = async (run) => {
  const { rng, type } = run
  using target = new LoopDisk(type)
  await using rack = await Rack.create(type, 3)
  const location = join(target.path, 'archive')
  const endpoints = ['--endpoints', rack.machines.map(({ node }) => node.clientAddress).join(',')]
  const progress = async () => (await rack.cluster.statuses()).find(({ role }) => role === 'leader')?.archive
  let reported = 0
  const expectReported = async (): Promise<void> => {
    if (reported === 0) return
    const { exitCode, errors, text } = await balsa('archive', 'verify', '--from', location, '--json')
    assert.equal(exitCode, 0, errors + text)
    const { lastRevision } = JSON.parse(text) as { lastRevision: number }
    assert.ok(
      lastRevision >= reported,
      `revision ${reported} was reported, but the archive ends at ${lastRevision}`,
    )
  }
  let isStarted = false
  await repeat(rack, run, async () => {
    const hit = aim((await rack.leader()).tracer, new RegExp(target.path), 16, rng)
    if (!isStarted) await runBalsa(['archive', 'start', location, '--archive-lag', '1s', ...endpoints])
    isStarted = true
    const { baseAtMs, revision } = (await progress()) ?? {}
    if (baseAtMs) reported = revision!
    const call = await hit
    // The archive is checked before the nodes can write it again.
    await rack.cut(rack.machines, target)
    await expectReported()
    return [call, []]
  })
  const { revision } = await rack.cluster.client().put('last', 'x')
  await rack.cluster.until('the archive to catch up', async () => {
    const archive = await progress()
    return archive !== undefined && archive.baseAtMs > 0 && archive.revision >= revision
  })
  reported = revision
  await rack.cut(rack.machines, target)
  run.counted('its report that it is up to date')
  await expectReported()
}

/** Aims at the first start on the data of the last release with the previous format. */
const duringMigration: Scenario = async (run) => {
  const { rng, type } = run
  const answers = JSON.parse(recorded(2, 'cluster-answers.json').toString()) as Answers
  const keys = answers.keys.map((key) => Buffer.from(key, 'base64'))
  for (let cut = 0; cut < run.cuts; cut++) {
    await using rack = await Rack.create(type, 3)
    for (const { dataDir, disk, node } of rack.machines) {
      unpackDirectory(2, disk.path, 'cluster')
      renameSync(join(disk.path, node.id), dataDir)
      disk.sync()
    }
    rack.flags = { '--cluster-name': 'recorded', '--auto-compaction': 'off' }
    rack.powerOn()
    const call = await aim(rng.pick(rack.machines).tracer, ANY_CALL, 60, rng)
    await rack.cut(rack.machines)
    run.counted(call)
    rack.powerOn()
    await rack.untilReady()
    await rack.cluster.converged()
    const entries = await rack.cluster.client().getMany(keys)
    assert.deepEqual(
      entries.map((entry) => entry && [entry.createRevision, entry.modRevision, entry.version]),
      answers.history.at(-1)!.map((entry) => entry?.slice(1)),
    )
  }
}

/** Starts a directory of format 3 under load, and aims at its new number, the first rotation, or the emptying of `log/`. */
const duringFirstRotation: Scenario = async (run) => {
  const { rng, type } = run
  for (let cut = 0; cut < run.cuts; cut++) {
    await using rack = await Rack.create(type, 1)
    const [{ dataDir, disk, node, tracer }] = rack.machines as [Machine]
    // A trim would rotate the log.
    rack.flags = { '--log-keep-bytes': '64MiB' }
    rack.powerOn()
    await rack.untilReady()
    await rack.startWriting(4096)
    await node.kill()
    assert.ok(!readdirSync(dataDir).includes('segments'), 'the log has rotated too early')
    const files = await NodeDisk.open(dataDir)
    await writeIdentity(files, {
      ...(await inspectIdentity(files)),
      formatVersion: DIRECTORY_WITHOUT_SEGMENTS,
    })
    disk.sync()
    rack.flags = SMALL_SEGMENTS
    const aims = [
      () => aim(tracer, /\/identity/, 2, rng),
      () => aim(tracer, /\/identity/, 1, rng).then(() => aim(tracer, ANY_CALL, 4, rng)),
      () => aim(tracer, /\/log-1\b|\/segments/, 16, rng),
      // Opening `log/` touches the same files.
      () => aim(tracer, /\/segments/, 1, rng).then(() => aim(tracer, /\/log\/(\d+\.ldb|MANIFEST)/, 2, rng)),
    ]
    const hit = aims[cut % aims.length]!()
    rack.powerOn()
    const call = await hit
    await rack.cut(rack.machines)
    run.counted(call)
    rack.powerOn()
    await rack.untilReady()
    await rack.moreWrites()
    await rack.verify()
    run.verified(rack.acknowledged)
  }
}

export const NODE_SCENARIOS: Readonly<Record<string, Scenario>> = {
  writes: during(/\/log(-\d+)?\/\d+\.log|\/mark/, 100),
  checkpoints: during(/\/state-\d+/, 5),
  rotation: during(
    /mkdir.*\/log-|\/log-\d+(>|\/(MANIFEST|\d+\.dbtmp))|\/segments/,
    14,
    LARGE_VALUE_BYTES,
    SMALL_SEGMENTS,
  ),
  trimming: during(/unlink.*\/log-\d+\/(CURRENT|LOCK|LOG|\d+\.log)/, 4, LARGE_VALUE_BYTES, SMALL_SEGMENTS),
  'first rotation': duringFirstRotation,
  'sending snapshots': duringSnapshot('sender'),
  'installing snapshots': duringSnapshot('receiver'),
  'self-repair': duringSelfRepair,
  archive: duringArchiving,
  migration: duringMigration,
}
