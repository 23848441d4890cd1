import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Replica, rowsOf, succeeded } from '../kv/support.ts'
import { linksOf } from './links.ts'

const SRC = join(import.meta.dirname, '../../src')

function guideTo(directory: string): string {
  return readFileSync(join(SRC, directory, 'README.md'), 'utf8')
}

/** Each picture of rows in a guide, in the notation of `rowsOf`. */
function picturedRows(guide: string): string[][][] {
  return Array.from(guide.matchAll(/(?:^row \d+: .*\n)+/gm), ([picture]) =>
    Array.from(picture.matchAll(/: (.*)/g), ([, row]) => row!.replaceAll('deleted', 'gone').split(' | ')),
  )
}

describe('the guides to the source', () => {
  for (const directory of ['client', 'kv', 'replica', 'rpc', 'storage']) {
    it(`link to every file in src/${directory}, or to its subdirectory`, () => {
      const linked = linksOf(guideTo(directory)).map(({ path }) => join(path))
      const omitted = readdirSync(join(SRC, directory), { recursive: true, encoding: 'utf8' }).filter(
        (file) => file.endsWith('.ts') && !linked.some((path) => file.startsWith(path)),
      )
      assert.deepEqual(omitted, [], `add ${omitted.join(', ')} to src/${directory}/README.md`)
    })
  }

  it('show the rows of the example before and after its compaction', async () => {
    const [before = [], after] = picturedRows(guideTo('kv'))
    const replica = await Replica.create()
    const cleanAndCheckpoint = (): void => {
      while (replica.machine.tidy());
      replica.checkpoint()
    }
    for (const row of before) {
      for (const change of row) {
        const [, key = '', value = ''] = change.split(/[ =]/)
        if (value === 'gone') replica.delete(key)
        else replica.put(key, value)
      }
      cleanAndCheckpoint()
    }

    succeeded(replica.run({ type: 'compact', revision: 8 }))
    cleanAndCheckpoint()
    assert.deepEqual(rowsOf(replica.store), before, 'the first checkpoint only records the compaction')

    cleanAndCheckpoint()
    assert.deepEqual(rowsOf(replica.store), after)
  })
})
