import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { InvalidArgumentError } from '../../src/common/errors.ts'
import { readHeldLocks } from '../../src/coordination/lock-holders.ts'
import { claimValue } from '../../src/coordination/lock-queue.ts'
import { type Contender, MAX_QUEUE_DEPTH } from '../../src/wire/admin/locks.ts'

function contender(permits: number, isElection = false): Contender {
  const value = Buffer.from(claimValue({ permits }))
  const owner = { host: 'web-1', pid: 1, sinceMs: 0, isElection }
  return { lease: 1n, ttlMs: 1, leftMs: 1, token: 1, value, valueBytes: value.length, owner }
}

/** Returns the numbers of permits, holders, listed waiters and all waiters. */
async function counts(queue: readonly Contender[], waiters = 10): Promise<number[]> {
  const name = Buffer.from('pool')
  const { locks } = await readHeldLocks(
    async ({ waiters: depth }) => {
      if (depth > MAX_QUEUE_DEPTH) throw new InvalidArgumentError('too many waiters')
      return { locks: [{ name, queue: queue.slice(0, depth + 1), waiters: queue.length - 1 }], more: false }
    },
    { prefix: name, after: new Uint8Array(), limit: 1, waiters },
  )
  return locks.flatMap((lock) => [lock.permits, lock.holders.length, lock.waiters.length, lock.waiterCount])
}

describe('the holders of a lock', () => {
  it('are the readers ahead of the first writer', async () => {
    const reader = { ...contender(1), value: Buffer.from(claimValue({ permits: 1, mode: 'shared' })) }
    for (const readers of [1, 11, 12, 500]) {
      const queue = Array<Contender>(readers).fill(reader)
      assert.deepEqual(await counts(queue), [1, readers, 0, 0])
      assert.deepEqual(await counts([...queue, contender(1), ...queue], 1), [1, readers, 1, readers + 1])
    }
    assert.deepEqual(await counts([contender(1), reader, reader]), [1, 1, 2, 2])
  })

  it('are all listed, whatever the limit for waiters', async () => {
    for (const permits of [1, 2, 11, 12, 21, 22, 999, 1000]) {
      for (const length of [1, permits, permits + 1, permits + 1001]) {
        const queue = Array<Contender>(length).fill(contender(permits))
        const holders = Math.min(permits, length)
        for (const waiters of [0, 1, 10, 1000]) {
          const listed = Math.min(waiters, length - holders)
          assert.deepEqual(await counts(queue, waiters), [permits, holders, listed, length - holders])
        }
      }
    }
  })

  it('end at the first waiter with another number', async () => {
    for (const other of [contender(1), contender(4), contender(5, true)]) {
      const queue = [contender(5), contender(5), other, contender(5)]
      assert.deepEqual(await counts(queue), [5, 2, 2, 2])
      assert.deepEqual(await counts(queue, 0), [5, 2, 0, 2])
    }
  })

  it('are one if a value only looks like a number of permits', async () => {
    for (const each of [contender(3, true), contender(1001)])
      assert.deepEqual(await counts([each, each]), [1, 1, 1, 1])
  })
})
