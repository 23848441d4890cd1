import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { describe, it } from 'node:test'
import { OutcomeUnknownError } from '../../../src/common/errors.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { entry, type FakeMethods, type FakeWorld, fakeWorld } from '../support/fake-context.ts'

const keys = Array.from({ length: 6000 }, (_, i) => `a/${1000 + i}`)
const countOf = ({ calls }: FakeWorld, method: string): number =>
  calls.filter(([name]) => name === method).length

describe('commands that write in batches', () => {
  it('import looks up one batch ahead, but writes nothing after a failure', async () => {
    const file = join(temporaryDirectory(), 'keys.jsonl')
    await writeFile(file, keys.map((key) => `${JSON.stringify({ key, value: 'v' })}\n`).join(''))
    const putMany = async (): Promise<never> => {
      await until('the next lookup', () => countOf(world, 'scan') === 2)
      throw new OutcomeUnknownError('lost')
    }
    const world = fakeWorld({ methods: { putMany } })
    assert.notEqual(await world.run('import', file), 0)
    assert.match(world.stderr.text, /lines 1-1000: lost/)
    assert.deepEqual([countOf(world, 'scan'), countOf(world, 'putMany')], [2, 1])
  })

  for (const [command, expected] of [
    ['copy', 'RRR RRWRWW'],
    ['move', 'RRR RWRWRW'],
  ] as const) {
    it(`${command} checks, then reads and writes, in the order ${expected}`, async () => {
      let order = ''
      const scan = ({ from }: { from: Uint8Array }) => {
        const start = Buffer.from(from).toString()
        if (start < 'b') order += start === 'a/' ? ' R' : 'R'
        const entries = keys.filter((key) => key >= start).map((key) => entry(key, 'v'))
        return Object.assign(Readable.from(entries), { revision: 1 })
      }
      const transaction = async () => {
        order += 'W'
        return { succeeded: true, revision: 2, results: [] }
      }
      const world = fakeWorld({
        methods: { scan, transaction, count: async () => 0 } as unknown as FakeMethods,
      })
      assert.equal(await world.run(command, 'a/', 'b/', '--overwrite'), 0, world.stderr.text)
      assert.match(world.stdout.text, /6000 in 3 batches/)
      assert.equal(order.trim(), expected)
    })
  }
})
