import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { resolveConfig } from '../../src/config/config.ts'
import { WrongDirectoryError } from '../../src/common/errors.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { EntryKind, LOG_START, type Proposal } from '../../src/raft/types.ts'
import { loadReplica, type LoadedReplica } from '../../src/replica/loading.ts'
import type { Disk } from '../../src/storage/disk.ts'
import type { DiskWithCopy } from '../../src/storage/recovery/contents.ts'
import { examine } from '../../src/storage/recovery/examination.ts'
import { makeNewCluster } from '../../src/storage/recovery/new-cluster.ts'
import { encodeCommand, encodeSessionChange } from '../../src/wire/log/command.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import type { Process } from '../../campaigns/sim/engine/process.ts'
import { bytes, put, readAt } from '../kv/support.ts'
import { Machine } from './machine.ts'

const PEERS = 'n1=127.0.0.1:8001,n2=127.0.0.1:8002,n3=127.0.0.1:8003'

function load(disk: Disk, { clock }: Process, peers = PEERS): Promise<LoadedReplica> {
  const { config } = resolveConfig({ flags: { id: 'n1', peers } })
  return loadReplica(config, { disk, clock, logger: pino({ level: 'silent' }) })
}

function command(key: string, value: string): Proposal {
  const data = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation: put(key, value) })
  return { kind: EntryKind.Command, data }
}

/** Fills the directory of a follower whose checkpoint lacks the last entries, including a membership change. */
async function fill(disk: Disk, process: Process): Promise<void> {
  const { directory, machine } = await load(disk, process)
  const { logStore, stateStore } = directory
  const early = sealEntries(LOG_START, 1, [
    { kind: EntryKind.Session, data: encodeSessionChange({ type: 'open', ttlMs: 0 }) },
    command('a', '1'),
  ])
  const members = configurationCodec.encode(configurationOf(['n1', 'n2', 'n4'], ['n5']))
  const later = sealEntries(early.at(-1)!, 3, [
    { kind: EntryKind.Configuration, data: members },
    command('a', '2'),
  ])
  const hardState = { currentTerm: 4, votedFor: 'n2' }
  await logStore.append([{ id: 1, hardState, reset: undefined, entries: [...early, ...later] }])
  for (const entry of early) machine.applyPart(entry)
  await stateStore.writeCheckpoint(machine.freeze()!, 100_000)
  await directory.rememberPeer('n2', 22)
  await directory.starts.remember('n2', { count: 1, random: 2, logBatch: 3 })
  await directory.close()
}

async function force(disk: DiskWithCopy, { clock }: Process, rootPassword?: Uint8Array): Promise<true> {
  const found = await examine(disk, clock, { former: true })
  assert.equal(found.damage, undefined)
  await makeNewCluster(disk, clock, { identity: found.identity!, log: found.log!, rootPassword })
  await found.close()
  return true
}

/** Returns what a node finds when it starts on the directory with its original flags. */
async function inspectNode(disk: Disk, process: Process, peers?: string) {
  const { directory, machine, members, recovered } = await load(disk, process, peers)
  const { identity, starts } = directory
  assert.ok(machine instanceof KvStateMachine)
  const past = readAt(machine, ['a'], 2)
  const found = {
    members: members.ids.join(' '),
    value: machine.get(bytes('a'))?.value.toString(),
    before: 'code' in past ? past.code : past[0]?.value.toString(),
    peers: [...directory.peerIncarnations().keys(), ...starts.peers.keys()].join(' '),
    sessions: machine.sessionCount,
    rootPassword: machine.accessControl.user('root')?.password.join(),
  }
  await directory.close()
  return { ...found, clusterId: Buffer.from(identity.clusterId).toString('hex'), identity, recovered }
}

type Found = Awaited<ReturnType<typeof inspectNode>>

function isNewCluster(found: Found, before: Found, rootPassword: Uint8Array | undefined): void {
  assert.equal(found.rootPassword, rootPassword?.join())
  const { members, value, before: first, peers, sessions, identity } = found
  assert.deepEqual([members, value, first, peers, sessions], ['n1', '2', '1', '', 0])
  assert.notEqual(found.clusterId, before.clusterId)
  assert.notEqual(identity.incarnation, before.identity.incarnation)
  assert.equal(found.recovered.last.term, 3)
  // No session in the new cluster reuses the ID of one that the old cluster opened later.
  assert.ok(found.recovered.last.index > 2 ** 40)
}

/** Creates a new cluster, crashing at each disk step in turn. */
function crashes(rootPassword?: Uint8Array): Record<string, number> {
  const recover = (disk: DiskWithCopy, process: Process) => force(disk, process, rootPassword)
  const outcomes = { before: 0, between: 0, after: 0 }
  const first = new Machine(0)
  first.run(fill)
  const before = first.run(inspectNode)!
  const image = first.disk.image()
  for (let step = 1; ; step++) {
    const machine = new Machine(step)
    machine.disk.restore(image)
    machine.temper.crashIn = step
    const done = machine.run(recover)
    machine.end(step % 2 === 0)
    try {
      const found = machine.run(inspectNode)!
      if (found.clusterId === before.clusterId) {
        assert.equal(done, undefined)
        assert.deepEqual(found, before)
        outcomes.before++
        continue
      }
      isNewCluster(found, before, rootPassword)
      outcomes.after++
    } catch (error) {
      assert.ok(error instanceof WrongDirectoryError, String(error))
      assert.match(error.message, /was interrupted. Run `balsa recover --data DIR --force-new-cluster --yes`/)
      outcomes.between++
      machine.end(false)
      machine.run(recover)
      isNewCluster(machine.run(inspectNode)!, before, rootPassword)
    }
    if (done) return outcomes
  }
}

describe('a new cluster from one surviving directory', () => {
  it('has all the data and no old members; a crash leaves the old cluster, the new one, or work to finish', async () => {
    const outcomes = await outsidePromises(crashes)
    for (const [outcome, count] of Object.entries(outcomes)) assert.ok(count > 0, `${outcome}: ${count}`)
  })

  it("resets root's password if and only if it becomes the new cluster, wherever it crashes", async () => {
    const outcomes = await outsidePromises(() => crashes(Uint8Array.of(1, 2, 3)))
    for (const [outcome, count] of Object.entries(outcomes)) assert.ok(count > 0, `${outcome}: ${count}`)
  })

  it('takes its own address from the flags, and forgets its founders', () =>
    outsidePromises(() => {
      const machine = new Machine(1)
      machine.run(fill)
      machine.run(force)
      const peers = 'n1=127.0.0.1:9001,n7=127.0.0.1:8007'
      const address = machine.run(async (disk, process) => {
        const { directory, members } = await load(disk, process, peers)
        await directory.close()
        return [members.contactOf('n1')?.peerAddress, members.others.size]
      })
      assert.deepEqual(address, ['127.0.0.1:9001', 0])
    }))

  it('cannot be created from an empty directory', () =>
    outsidePromises(() => {
      const machine = new Machine(1)
      machine.run(async (disk, process) => (await load(disk, process)).directory.close())
      assert.throws(() => machine.run(force), /has no data yet/)
    }))
})
