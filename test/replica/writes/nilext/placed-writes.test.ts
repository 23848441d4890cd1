import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AppendedWrites } from '../../../../src/replica/writes/nilext/appended-writes.ts'
import { fastPut } from './support.ts'

const yes = (): boolean => true

describe('the fast writes in a leader’s log', () => {
  it('are held once they are on its disk, and then delay reads of their keys until they are applied', () => {
    const placed = new AppendedWrites<string>()
    const held: string[] = []
    const hold = (caller: string): void => void held.push(caller)
    placed.appended(5, fastPut(7, 1, 'a'), 'first')
    placed.appended(6, fastPut(8, 1, 'b'), 'second')
    assert.equal(placed.newestOf('a'), 0)
    placed.written(5, 4, yes, hold)
    assert.deepEqual(held, ['first'])
    assert.deepEqual([placed.newestOf('a'), placed.newestOf('b')], [5, 0])
    placed.written(6, 4, yes, hold)
    assert.deepEqual(
      [placed.newestIn('', undefined), placed.newestIn('a', 'b'), placed.newestIn('c', 'd')],
      [6, 5, 0],
    )
    placed.applied(5)
    assert.deepEqual([placed.newestOf('a'), placed.newestOf('b'), placed.size], [0, 6, 1])
  })

  it('are not held if an earlier entry may end their session', () => {
    const placed = new AppendedWrites<string>()
    placed.accessChangeAppended(4)
    placed.appended(5, fastPut(7, 1, 'a'), 'too early')
    placed.written(5, 3, yes, () => assert.fail('it can still be refused'))
    placed.appended(6, fastPut(7, 2, 'a'), 'of a session that may go')
    placed.written(
      6,
      4,
      () => false,
      () => assert.fail('its session may go'),
    )
    const held: string[] = []
    placed.appended(7, fastPut(7, 3, 'a'), 'safe')
    placed.written(7, 4, yes, (caller) => void held.push(caller))
    assert.deepEqual(held, ['safe'])
  })

  it('delay reads until the newest write to the key', () => {
    const placed = new AppendedWrites<string>()
    placed.appended(5, fastPut(7, 1, 'a'), '')
    placed.appended(6, fastPut(8, 1, 'a'), '')
    placed.written(6, 4, yes, () => {})
    placed.applied(5)
    assert.equal(placed.newestOf('a'), 6)
    placed.clear()
    assert.equal(placed.newestOf('a'), 0)
  })
})
