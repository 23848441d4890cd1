import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void

/** Collects garbage, and counts the targets that survive. */
export async function countSurvivors(references: readonly WeakRef<object>[]): Promise<number> {
  // A weak reference holds its target until the end of the turn.
  await setImmediate()
  collectGarbage()
  return references.filter((reference) => reference.deref() !== undefined).length
}

const ITEMS = 8

/**
 * Opens a number of things, with enough other traffic between them to use up Node's pool for small buffers. Fails if
 * they keep more than three eighths of a pool each. That allows for a few caches of the latest item, while a single view in
 * each thing keeps a whole pool.
 *
 * @param open resolves once the thing has reached the state in which it stays
 */
export async function assertKeepsNoPools(open: (index: number) => unknown): Promise<void> {
  const things = [await open(0)]
  const pools: WeakRef<object>[] = []
  for (let index = 1; index <= ITEMS; index++) {
    pools.push(new WeakRef(nextPool()))
    things.push(await open(index))
  }
  nextPool()
  const bytes = ((await countSurvivors(pools)) * Buffer.poolSize) / ITEMS
  assert.ok(
    bytes <= (3 * Buffer.poolSize) / 8,
    `each of ${things.length} keeps ${bytes / 1024} KiB of pools alive`,
  )
}

function nextPool(): ArrayBufferLike {
  const current = Buffer.allocUnsafe(1).buffer
  for (;;) {
    const { buffer } = Buffer.allocUnsafe(1024)
    if (buffer !== current) return buffer
  }
}
