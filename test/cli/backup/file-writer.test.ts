import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { BATCH_BYTES, FileWriter, SYNC_BYTES } from '../../../src/cli/backup/file-writer.ts'

const BLOCK = randomBytes(BATCH_BYTES / 2 + 1)

async function writeAll(file: object, parts: readonly Uint8Array[]): Promise<void> {
  const writer = new FileWriter(file as FileHandle)
  for (const part of parts) await writer.write(part)
  await writer.finish()
}

describe('FileWriter', () => {
  it('fails if any single write or sync fails, however late', async () => {
    const parts = Array.from({ length: Math.ceil((2 * SYNC_BYTES) / BLOCK.length) + 1 }, () => BLOCK)
    const run = async (failing: number): Promise<number> => {
      let calls = 0
      const call = (turns: number) => async () => {
        const fails = calls++ === failing
        for (let i = 0; i < turns; i++) await nextTurn()
        if (fails) throw new Error('EIO')
        return { bytesWritten: Infinity }
      }
      await writeAll({ writev: call(1), datasync: call(20), sync: call(1) }, parts)
      return calls
    }
    const calls = await run(-1)
    assert.equal(calls, 20)
    for (let failing = 0; failing < calls; failing++) await assert.rejects(run(failing), /EIO/)
  })

  it('completes short writes in order, before the final sync', async () => {
    const parts = [0, 0, 1, 2, 3, 4, 5].map((from) => BLOCK.subarray(from))
    const hash = createHash('md5')
    let synced
    const file = {
      async writev([first]: Buffer[]) {
        hash.update(first!.subarray(0, 100))
        return { bytesWritten: 100 }
      },
      writeFile: async (rest: Buffer) => hash.update(await nextTurn(rest)),
      sync: async () => (synced = hash.digest('hex')),
    }
    await writeAll(file, parts)
    assert.equal(synced, createHash('md5').update(Buffer.concat(parts)).digest('hex'))
  })

  it('stops accepting bytes while the disk hangs', async () => {
    const writer = new FileWriter({ writev: () => new Promise(() => {}) } as unknown as FileHandle)
    let accepted = 0
    while (await Promise.race([writer.write(BLOCK).then(() => true), nextTurn(false)])) accepted++
    assert.equal(accepted, 3)
  })
})
