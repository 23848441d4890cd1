import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Stopwatch } from '../../../src/common/clock.ts'
import { LOG_START } from '../../../src/raft/types.ts'
import type { Write } from '../../../src/raft/boundary.ts'
import type { Message } from '../../../src/raft/messages.ts'
import { LogWriter } from '../../../src/replica/writes/log-writer.ts'
import type { LogStore } from '../../../src/storage/log/log-store.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function write(id: number, term?: number): Write {
  const hardState = term === undefined ? undefined : { currentTerm: term, votedFor: undefined }
  return { id, hardState, reset: undefined, entries: [] }
}

function reset(id: number): Write {
  return { ...write(id), reset: { boundary: LOG_START, keepSuffix: false, directory: 'state-2' } }
}

/** A vote granted in this term. To the writer, it is a promise like any other. */
function promise(term: number): Message {
  return { type: 'voteReply', from: 'n1', to: 'n2', term, granted: true }
}

/** A log whose appends complete when the test says so. */
class SlowLog {
  readonly batches: (readonly Write[])[] = []
  readonly cutReady = false
  #end: (() => void) | undefined

  append(writes: readonly Write[]): Promise<void> {
    this.batches.push(writes)
    return new Promise((resolve) => (this.#end = resolve))
  }

  writeMark = (): void => {}

  /** Completes the append in progress. */
  async end(): Promise<void> {
    this.#end!()
    await new Promise(setImmediate)
  }
}

function writerOn(log: SlowLog): { writer: LogWriter; told: { id: number | undefined; terms: number[] }[] } {
  const told: { id: number | undefined; terms: number[] }[] = []
  const writer = new LogWriter(
    log as unknown as LogStore,
    new Stopwatch(new ManualClock()),
    {
      written: (id, promises) => told.push({ id, terms: promises.map(({ term }) => term) }),
      failed: (error) => assert.fail(String(error)),
    },
    { due: false, changes: () => undefined, written() {} },
  )
  return { writer, told }
}

describe('the log writer', () => {
  it('sends a promise once its write is on disk, or immediately if no write is in flight', async () => {
    const log = new SlowLog()
    const { writer, told } = writerOn(log)
    assert.deepEqual(writer.deferUntilDurable([promise(1)]), [promise(1)])
    writer.add(write(1, 1))
    assert.deepEqual(writer.deferUntilDurable([promise(1)]), [])
    writer.startWrite()
    assert.deepEqual(writer.deferUntilDurable([promise(1)]), [], 'nothing newer than what is under way')
    assert.deepEqual(told, [])
    await log.end()
    assert.deepEqual(told, [{ id: 1, terms: [1, 1] }])
  })

  it('writes the mark after the messages are sent, in the same turn', async () => {
    const log = new SlowLog()
    const { writer, told } = writerOn(log)
    const sentAtMark: number[] = []
    log.writeMark = () => void sentAtMark.push(told.length)
    writer.add(write(1, 1))
    writer.startWrite()
    await log.end()
    assert.deepEqual(sentAtMark, [1])
  })

  it('batches the writes that arrived meanwhile, writes a reset separately, and sends promises with the last', async () => {
    const log = new SlowLog()
    const { writer, told } = writerOn(log)
    writer.add(write(1, 1))
    writer.startWrite()
    for (const each of [write(2), reset(3), write(4)]) writer.add(each)
    assert.deepEqual(writer.deferUntilDurable([promise(1)]), [])
    for (let i = 0; i < 4; i++) {
      await log.end()
      writer.startWrite()
    }
    assert.deepEqual(
      log.batches.map((batch) => batch.map(({ id }) => id)),
      [[1], [2], [3], [4]],
    )
    assert.deepEqual(
      told.slice(0, 4).map(({ terms }) => terms),
      [[], [], [], [1]],
    )
  })

  it('drops the promises of a term that ends within their batch, which may overwrite what they acknowledge', async () => {
    const log = new SlowLog()
    const { writer, told } = writerOn(log)
    writer.add(write(1, 1))
    writer.startWrite()
    writer.add(write(2))
    writer.deferUntilDurable([promise(1)])
    writer.add(write(3, 2))
    writer.deferUntilDurable([promise(2)])
    await log.end()
    writer.startWrite()
    await log.end()
    assert.deepEqual(told, [
      { id: 1, terms: [] },
      { id: 3, terms: [2] },
    ])
  })

  it('sends the promises of a term that ends after their batch', async () => {
    const log = new SlowLog()
    const { writer, told } = writerOn(log)
    writer.add(write(1, 1))
    writer.deferUntilDurable([promise(1)])
    writer.startWrite()
    writer.add(write(2, 2))
    await log.end()
    assert.deepEqual(told, [{ id: 1, terms: [1] }])
  })
})
