import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KIB, MIB } from '../../src/common/units.ts'
import { EntryKind, type LogPosition } from '../../src/raft/types.ts'
import type { Row } from '../../src/storage/disk.ts'
import { indexKey } from '../../src/storage/log/log-records.ts'
import { scanLog } from '../../src/storage/log/log-recovery.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import type { LogState } from '../../src/wire/log/log-state.ts'

const boundary: LogPosition = { index: 0, term: 0, checksum: 0 }

function singleWrites(count: number) {
  const rows: Row[] = []
  let last = boundary
  for (let i = 0; i < count; i++) {
    const [entry] = sealEntries(last, 1, [{ kind: EntryKind.Command, data: Buffer.alloc(20) }])
    rows.push([indexKey(entry!.index), entry!.encoded])
    last = entry!
  }
  const state = { firstIndex: 1, lastIndex: count, lastChecksum: last.checksum, membershipIndex: 0, boundary }
  return { rows, state: state as LogState }
}

describe('the scan of a log of single writes', () => {
  it('takes about as much CPU time with a long tail as with a short one, and keeps that tail', async () => {
    const { rows, state } = singleWrites(400_000)
    const cpuMsWith = async (tailBytes: number): Promise<number> => {
      const before = process.cpuUsage()
      const { tail, tailPrevious } = await scanLog(ReadableStream.from([rows]), 'log', state, {
        tailBytes,
        anchorIndex: 0,
      })
      const { user } = process.cpuUsage(before)
      const unusedBytes = tail.reduce((rest, { size }) => rest - size, tailBytes)
      assert.ok(
        unusedBytes >= 0 && unusedBytes < tail[0]!.size,
        `${unusedBytes} bytes of the tail are unused`,
      )
      assert.deepEqual([tailPrevious.index + 1, tail.at(-1)!.index], [tail[0]!.index, state.lastIndex])
      return user / 1000
    }
    const [short, long] = [await cpuMsWith(64 * KIB), await cpuMsWith(8 * MIB)]
    assert.ok(long < 10 * short, `${long} ms and ${short} ms`)
  })
})
