import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { readAhead } from '../../src/common/read-ahead.ts'

async function* source(log: string[]): AsyncGenerator<number> {
  try {
    for (const item of [1, 2, 3]) {
      log.push(`read ${item}`)
      yield item
    }
    throw new Error('broken')
  } finally {
    log.push('closed')
  }
}

describe('readAhead', () => {
  it('stays one item ahead, and throws an error in its turn', async () => {
    const log: string[] = []
    await assert.rejects(async () => {
      for await (const item of readAhead(source(log))) log.push(await nextTurn(`used ${item}`))
    }, /broken/)
    assert.deepEqual(log, ['read 1', 'read 2', 'used 1', 'read 3', 'used 2', 'closed', 'used 3'])
  })

  it('closes the source when the loop is left', async () => {
    const log: string[] = []
    for await (const item of readAhead(source(log))) if (item === 1) break
    await nextTurn()
    assert.deepEqual(log, ['read 1', 'read 2', 'closed'])
  })
})
