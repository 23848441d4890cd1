import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { decodeMeta, META_KEY, Prefix, prefixBytes } from '../../src/kv/layout.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { LogEntry } from '../../src/raft/types.ts'
import type { Disk } from '../../src/storage/disk.ts'
import { LevelStateStore } from '../../src/storage/state/level-state-store.ts'
import { bytes, hashOf, LogMaker, put } from '../kv/support.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import type { Process } from '../../campaigns/sim/engine/process.ts'
import { Machine } from './machine.ts'

/** Small enough that every change is its own batch. */
const BATCH_BYTES = 1
const KEYS = 40

/**
 * The entries before a first checkpoint and between it and a second: creates, updates and deletes, with and without
 * sessions, and compactions.
 */
function entries(seed: number): { first: LogEntry[]; second: LogEntry[] } {
  const dice = Rng.of(seed, 'entries')
  const log = new LogMaker()
  const opening = log.open(0)
  let sequence = 0
  const some = (count: number): LogEntry[] =>
    Array.from({ length: count }, () => {
      const key = `key ${dice.below(KEYS)}`
      if (dice.below(4) === 0) return log.command({ type: 'delete', key: bytes(key) })
      const operation = put(key, 'v'.repeat(dice.below(400)))
      if (dice.below(3) > 0) return log.command(operation)
      sequence++
      return log.command(operation, opening.index, sequence, Math.max(1, sequence - 5))
    })
  // With a short first part, some keys are new in the second. With an empty one, the store has no checkpoint.
  const first = [opening, ...some(dice.below(3) === 0 ? dice.below(10) : 150)]
  first.push(log.command({ type: 'compact', revision: Math.ceil(first.length * 0.7) }))
  return { first, second: some(200) }
}

async function open(disk: Disk, process: Process): Promise<[LevelStateStore, KvStateMachine]> {
  const store = new LevelStateStore({ disk, name: 'state-1', clock: process.clock, createIfMissing: true })
  await store.open()
  return [store, await KvStateMachine.restore(store)]
}

/** Applies and checkpoints. Closes the store if everything completes. */
async function advance(disk: Disk, process: Process, ...parts: LogEntry[][]): Promise<string> {
  const [store, machine] = await open(disk, process)
  for (const part of parts) {
    for (const entry of part) if (entry.index > machine.applied.index) machine.apply(entry)
    // This makes the second checkpoint move and delete rows too.
    while (machine.tidy());
    const checkpoint = machine.freeze()
    if (checkpoint === undefined) continue
    await store.writeCheckpoint(checkpoint, BATCH_BYTES)
    machine.checkpointWritten()
  }
  await store.close()
  return machine.stateHash()
}

/** More disk steps than any run takes. */
const NEVER = 1e6

/** How often a store was found with rows cleaned up. */
let cleaned = 0

/** Returns the hash of all rows in the store, which must match the hash in the meta record. */
async function storedHash(disk: Disk, process: Process): Promise<string> {
  const [store, machine] = await open(disk, process)
  const hash = await hashOf(store, machine)
  assert.equal(hash, machine.stateHash())
  let rows = 0
  for await (const page of store.scan(prefixBytes(Prefix.Row))) rows += page.length
  const meta = store.get(META_KEY)
  if (meta !== undefined && decodeMeta(meta).lastRow > rows) cleaned++
  // Every revision can be read.
  for (let revision = Math.max(1, machine.compactedRevision); revision <= machine.revision; revision++) {
    const read = machine.readAt([bytes('key 1')], revision, 1e6).advance(1e9)
    assert.ok(Array.isArray(read), `revision ${revision}`)
  }
  await store.close()
  return hash
}

function crashes(): void {
  let finished = 0
  let cut = 0
  for (let seed = 1; seed <= 120; seed++) {
    const { first, second } = entries(seed)
    const isFirst = seed % 10 === 0
    const parts = isFirst ? [[...first, ...second]] : [second]
    const whole = new Machine(seed)
    const before = isFirst ? whole.run(storedHash)! : whole.run((...on) => advance(...on, first))!
    whole.temper.crashIn = NEVER
    const after = whole.run((...on) => advance(...on, ...parts))!
    const steps = NEVER - whole.temper.crashIn
    whole.end(false)

    const machine = new Machine(seed)
    if (!isFirst) machine.run((...on) => advance(...on, first))
    // Every other crash is near the end, where the checkpoint is committed.
    machine.temper.crashIn = seed % 2 === 0 ? 1 + ((seed * 31) % steps) : steps + 3 - (seed % 11)
    const done = machine.run((...on) => advance(...on, ...parts))
    machine.end(seed % 3 > 0)
    if (seed % 4 === 0) {
      // Crash again while the interrupted checkpoint is being rolled back.
      machine.temper.crashIn = 1 + (seed % 3)
      machine.run(storedHash)
      machine.end(seed % 3 > 0)
    }
    const found = machine.run(storedHash)!
    if (done === undefined) cut++
    else finished++
    if (done === undefined) assert.ok(found === before || found === after, `seed ${seed}: a mixture`)
    else assert.equal(found, after, `seed ${seed}: finished, but not all there`)
    assert.equal(
      machine.run((...on) => advance(...on, [...first, ...second])),
      after,
      `seed ${seed}: applied again`,
    )
  }
  assert.ok(finished > 5 && cut > 60, `${finished} finished, ${cut} cut off`)
  assert.ok(cleaned > 5, `${cleaned} cleaned`)
}

describe('a crash while a checkpoint is written', () => {
  it('leaves the previous checkpoint intact, and the log is replayed onto it', async () => {
    await outsidePromises(crashes)
  })
})
