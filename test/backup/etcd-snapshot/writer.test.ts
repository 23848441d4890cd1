import assert from 'node:assert/strict'
import { open, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import {
  EMPTY_META,
  encodeMeta,
  type Meta,
  META_KEY,
  numberedKey,
  Prefix,
  SEAL_SIZE,
} from '../../../src/kv/layout.ts'
import { changeSize, writeChange } from '../../../src/kv/rows/change.ts'
import type { StateChange } from '../../../src/kv/types.ts'
import { readEtcdSnapshot } from '../../../src/backup/etcd-snapshot/reader.ts'
import { EtcdSnapshotWriter } from '../../../src/backup/etcd-snapshot/writer.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Builds a row from `REVISION KEY VALUE`. Without a value, it is a deletion. */
function rowOf(change: string, number: number): StateChange {
  const revision = Number.parseInt(change)
  const [, key, value] = change.split(' ').map((word) => Buffer.from(word))
  const numbers = { revision, createRevision: revision, version: 1, lease: 0n }
  const row = Buffer.alloc(changeSize(key!, value, numbers) + SEAL_SIZE)
  writeChange(row, 0, key!, value, numbers)
  return [numberedKey(Prefix.Row, number), row]
}

/** Writes a snapshot and reads it back. */
async function written(changes: readonly string[], state: Partial<Meta>): Promise<object> {
  const directory = temporaryDirectory()
  await using writer = new EtcdSnapshotWriter({
    directory,
    reserveBytes: 0,
    signal: new AbortController().signal,
  })
  const meta = encodeMeta({ ...EMPTY_META, ...state })
  writer.begin(meta)
  await writer.destination.store.fill([...changes.map(rowOf), [META_KEY, meta]])
  const path = join(directory, 'db')
  await writeFile(path, writer.chunks())
  await using file = await open(path)
  const snapshot = await readEtcdSnapshot(file, path, () => {})
  return {
    revision: snapshot.revision,
    compacted: snapshot.compactedRevision,
    changes: Array.from(snapshot.changes(), ({ revision, key, value }) =>
      [revision, key, value].join(' ').trim(),
    ),
  }
}

describe('the etcd snapshot writer', () => {
  it('writes an empty store', async () => {
    assert.deepEqual(await written([], {}), { revision: 1, compacted: 0, changes: [] })
  })

  it('sorts moved changes, drops obsolete ones, and keeps the order within a revision', async () => {
    const rows = ['2 a old', '3 gone x', '7 z 1', '7 b 1', '6 a new', '5 gone', '4 ab 1', '6 a new', '8 a']
    assert.deepEqual(await written(rows, { revision: 8, compactedRevision: 6 }), {
      revision: 8,
      compacted: 7,
      changes: ['4 ab 1', '6 a new', '7 z 1', '7 b 1', '8 a'],
    })
  })

  it('preserves a revision that has no change', async () => {
    const changes = ['2 a 1']
    assert.deepEqual(await written(changes, { revision: 9, compactedRevision: 9 }), {
      revision: 9,
      compacted: 9,
      changes,
    })
    assert.deepEqual(await written(changes, { revision: 2 ** 50 }), {
      revision: 2 ** 50,
      compacted: 0,
      changes,
    })
  })

  it('drops obsolete changes that are spread over many sorted runs', async () => {
    const changes = Array.from({ length: 20_000 }, (_, i) => `${i + 2} k${i % 7000} ${i}`)
    const state = { revision: 20_001, compactedRevision: 20_001 }
    assert.deepEqual(await written(changes.toReversed(), state), {
      revision: 20_001,
      compacted: 20_001,
      changes: changes.slice(-7000),
    })
  })

  it('writes a tree of three levels, with values that span pages', async () => {
    const changes = Array.from({ length: 600 }, (_, i) => `${i + 2} k${i} ${'v'.repeat(1 + i * 10)}`)
    assert.deepEqual(await written(changes, { revision: 601 }), { revision: 601, compacted: 0, changes })
  })
})
