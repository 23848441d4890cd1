// A large store starts without verifying its values. A small one with the right settings behaves the same way.
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { crc32 } from 'node:zlib'
import { DamagedDataError, DiskError } from '../../src/common/errors.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'
import { MAX_CRASHES } from '../../src/storage/crash-count.ts'
import { verifySnapshot } from '../../src/storage/snapshot/builder.ts'
import { type Comparison, load } from './content.ts'
import { KEYS, keyOf } from './images.ts'

export interface Run {
  readonly directory: string
  /** The result of each read in the undamaged directory. */
  readonly expected: ReadonlyMap<string, string>
}

/** The reads that were wrong, or the damage that the node found. `crashed` if it stopped without knowing why. */
export type RunResult = { readonly differs: string[] } | { readonly damage: string } | 'crashed'

/**
 * A large store may start with damage, but then no read may be wrong, and the scrubber must find it. LevelDB may abort
 * on a damaged table, so the node runs in a child process, which is restarted as a supervisor would.
 */
export async function largeComparison(reference: string): Promise<Comparison> {
  const intact = await load(reference, 'large')
  assert.equal(intact.loadedFrom, 'summaries')
  const expected = new Map<string, string>()
  readEverything(intact, (read, result) => expected.set(read, result))
  await intact.directory.close()
  let child: ChildProcess | undefined
  const runInChild = (run: Run): Promise<RunResult> =>
    new Promise((resolve) => {
      const entry = new URL('large-node.ts', import.meta.url)
      child ??= fork(entry, { serialization: 'advanced', stdio: 'ignore' })
      child.removeAllListeners().once('message', resolve)
      child.once('exit', () => {
        child = undefined
        resolve('crashed')
      })
      child.send(run)
    })
  return {
    async compare(directory) {
      for (let crashes = 0; crashes <= MAX_CRASHES; crashes++) {
        const result = await runInChild({ directory, expected })
        if (result === 'crashed') continue
        if ('differs' in result) return result.differs
        throw new DamagedDataError(`${crashes > 0 ? `after ${crashes} crashes: ` : ''}${result.damage}`)
      }
      return ['the node crashes after every start']
    },
    close: () => child?.disconnect(),
  }
}

/** Starts a node's storage, reads everything, and scrubs it. Stops at the first wrong read. */
export async function runNode({ directory, expected }: Run): Promise<RunResult> {
  let loaded: LoadedReplica | undefined
  let result: RunResult
  try {
    loaded = await load(directory, 'large')
    const unread = new Set(expected.keys())
    readEverything(loaded, (read, found) => {
      if (found !== expected.get(read)) throw new Error(`${read} is wrong`)
      unread.delete(read)
    })
    await scrub(loaded)
    result = { differs: [...unread] }
  } catch (error) {
    const damage = `${loaded === undefined ? 'at' : 'after'} the start: ${String(error)}`
    // LevelDB reports a damaged block offset as an I/O error.
    if (error instanceof DiskError) result = 'crashed'
    else result = error instanceof DamagedDataError ? { damage } : { differs: [damage] }
  }
  await loaded?.directory.close()
  return result
}

/** Digests each key's value and each change in the history. Reads that report damage are left out. */
function readEverything({ machine }: LoadedReplica, onRead: (read: string, result: string) => void): void {
  const unlessDamaged = (read: () => void): void => {
    try {
      read()
    } catch (error) {
      if (!(error instanceof DamagedDataError)) throw error
    }
  }
  for (let i = 0; i < KEYS; i++) {
    unlessDamaged(() => {
      const entry = machine.get(keyOf(i))
      onRead(`key ${i}`, entry === undefined ? 'none' : `${entry.modRevision} ${crc32(entry.value)}`)
    })
  }
  unlessDamaged(() => {
    let count = 0
    machine.changesFrom(machine.compactedRevision + 1)!.advance(Infinity, ({ key, revision, value }) => {
      onRead(`change ${count++}`, `${revision} ${key.toString()} ${value && crc32(value)}`)
    })
  })
}

/** Checks the state as the scrubber does. Throws DamagedDataError. */
async function scrub({ directory, machine }: LoadedReplica): Promise<void> {
  const unpaced = async (): Promise<void> => {}
  await directory.stateStore.verifyFiles!(unpaced)
  const snapshot = (await directory.stateStore.snapshot(machine.liveRows()))!
  try {
    await verifySnapshot(snapshot, directory.path, unpaced)
  } finally {
    await snapshot.close()
  }
}
