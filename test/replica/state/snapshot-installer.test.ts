import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { nextTurn } from '../../../src/common/clock.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import { KIB, MIB } from '../../../src/common/units.ts'
import type { LogReset } from '../../../src/raft/boundary.ts'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import { Checkpointer } from '../../../src/replica/state/checkpointer.ts'
import type { LogTrimmer } from '../../../src/replica/state/log-trimmer.ts'
import { stateInstaller } from '../../../src/replica/state/snapshot-installer.ts'
import { startUpkeep } from '../../../src/replica/state/upkeep.ts'
import type { DataDirectory } from '../../../src/storage/data-directory.ts'
import { MemoryStateStore } from '../../../src/storage/memory-stores.ts'
import { Replica } from '../../kv/support.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const OWN_BYTES = 64 * KIB
/** Long enough that the smallest node unloads their index. */
const KEYS = Array.from({ length: 1200 }, (_, i) => `${i}`.padEnd(1000))

const valueOf = (key: string, fill: string): string => key.trim().padEnd(300, fill)

async function filledWith(fill: string): Promise<Replica> {
  const replica = await Replica.create({}, { cacheBytes: OWN_BYTES })
  for (const key of KEYS) replica.put(key, valueOf(key, fill))
  replica.checkpoint()
  return replica
}

function assertValues(replica: Replica, fill: string): void {
  for (const key of KEYS) assert.equal(replica.value(key), valueOf(key, fill))
}

/** The parts of a node that size its cache and replace its state. */
function nodeWith({ machine }: Replica) {
  const state = { machine }
  const clock = new ManualClock()
  const events = new ReplicaEvents()
  const store = new MemoryStateStore()
  const limits = { checkpointIntervalMs: 3_600_000, checkpointBytes: Infinity }
  const checkpointer = new Checkpointer(state, store, new Scheduler(clock), limits)
  const driver = { compact() {}, fail: assert.ifError, isQuiet: false, isStopped: false }
  const trimmer = { trim() {} } as unknown as LogTrimmer
  startUpkeep({ checkpointer, clock, driver, events, state, trimmer }, { borrowedCacheBytes: MIB })
  const directory = { replaceState: (_name, adopt) => adopt(store) } as DataDirectory
  const tick = (): void => {
    clock.spend(1000)
    for (const listener of events.ticked.listeners) listener(0)
  }
  return { checkpointer, clock, directory, logger: pino({ level: 'silent' }), state, tick }
}

describe('installing a snapshot', () => {
  for (const isUnloaded of [false, true])
    it(`moves the borrowed memory to the new state, if the old index is ${isUnloaded ? 'unloaded' : 'kept'}`, async () => {
      const [old, received] = [await filledWith('a'), await filledWith('b')]
      const node = nodeWith(old)
      const serve = (): void => {
        node.tick()
        if (!old.machine.isUnloaded) assertValues(old, 'a')
      }
      serve()
      assert.ok(old.machine.cacheUsage.bytes > OWN_BYTES)

      const install = stateInstaller({
        ...node,
        memoryBytes: isUnloaded ? 192 * MIB : Infinity,
        async restore() {
          serve()
          assert.equal(old.machine.isUnloaded, isUnloaded)
          assert.equal(old.machine.cacheUsage.bytes, OWN_BYTES)
          return received.machine
        },
      })
      const serveWhileShrinking = async (): Promise<void> => {
        for (let turn = 0; turn < 5; turn++) {
          await nextTurn(node.clock)
          assert.ok(old.machine.cacheUsage.bytes > OWN_BYTES, 'it shrinks over several turns')
          serve()
        }
      }
      const reset = { directory: 'state-2', boundary: received.machine.applied } as LogReset
      await Promise.all([install(reset, () => {}), serveWhileShrinking(), node.clock.settle()])

      node.tick()
      assertValues(received, 'b')
      assert.ok(received.machine.cacheUsage.bytes > OWN_BYTES)
    })
})
