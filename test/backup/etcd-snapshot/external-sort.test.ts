import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { describe, it } from 'node:test'
import { DiskError, DiskFullError } from '../../../src/common/errors.ts'
import { type Entry, ExternalSort } from '../../../src/backup/etcd-snapshot/external-sort.ts'
import { Scratch, type ScratchOptions } from '../../../src/backup/etcd-snapshot/scratch.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function scratchWith(options: Partial<ScratchOptions> = {}): Scratch {
  return new Scratch({
    directory: temporaryDirectory(),
    reserveBytes: 0,
    signal: new AbortController().signal,
    ...options,
  })
}

describe('the external sort', () => {
  for (const count of [0, 1, 7, 200]) {
    it(`sorts ${count} entries in runs of 7, merged three at a time`, async () => {
      await using scratch = scratchWith()
      const sort = new ExternalSort(scratch, { runEntries: 7, runBytes: Infinity, fanIn: 3 })
      const entries = Array.from({ length: count }, (_, i): Entry => [
        Buffer.of(i),
        Buffer.alloc(i % 50 === 9 ? 200_000 : i, i),
      ])
      for (let i = 0; i < count; i++) await sort.add(entries[(i * 73) % count]!)
      const sorted: Entry[] = []
      for await (const block of sort.sorted()) sorted.push(...block)
      assert.deepEqual(sorted, entries)
    })
  }
})

describe('temporary files', () => {
  it('have no name that a crash could leave behind, and cannot be opened after closing', async () => {
    const directory = temporaryDirectory()
    await using scratch = scratchWith({ directory })
    await scratch.file().append(Buffer.of(1))
    assert.deepEqual(readdirSync(directory), [])
    await scratch[Symbol.asyncDispose]()
    await assert.rejects(scratch.file().append(Buffer.of(1)), DiskError)
  })

  it('do not use the reserved space', async () => {
    await using scratch = scratchWith({ reserveBytes: Infinity })
    await assert.rejects(scratch.file().append(Buffer.of(1)), DiskFullError)
  })

  it('stop the work when it is canceled', async () => {
    await using scratch = scratchWith({ signal: AbortSignal.abort(new Error('gone')) })
    await assert.rejects(scratch.file().append(Buffer.of(1)), /gone/)
  })
})
