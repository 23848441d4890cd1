import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AddressBook } from '../../src/transport/stream-transport.ts'

function known(): AddressBook {
  return new AddressBook(new Map([['n3', 'recorded:1']]), new Map([['n3', 'settings:1']]))
}

describe('a member being dialed', () => {
  it('is tried at every known address in turn', () => {
    const book = known()
    const tried = Array.from({ length: 3 }, () => {
      const address = book.next('n3')
      book.recordFailure('n3')
      return address
    })
    assert.deepEqual(tried, ['recorded:1', 'settings:1', 'recorded:1'])
  })

  it('is tried first at its announced address, which is confirmed only once it is reached there', () => {
    const book = known()
    book.recordClaim('n3', 'new:1')
    assert.deepEqual([book.next('n3'), book.latest.get('n3')], ['new:1', 'recorded:1'])
    book.recordFailure('n3')
    assert.equal(book.next('n3'), 'recorded:1')
    book.recordVerified('n3', 'recorded:1')
    book.recordFailure('n3')
    assert.equal(book.next('n3'), 'settings:1', 'the wrong address is forgotten')
  })

  it('stays connected when its recorded address catches up, and is redialed when the record differs', () => {
    const book = known()
    book.recordVerified('n3', 'new:1')
    assert.deepEqual(book.update(new Map([['n3', 'new:1']])), { left: [], moved: [] })
    assert.deepEqual(book.update(new Map([['n3', 'other:1']])), { left: [], moved: ['n3'] })
    assert.equal(book.next('n3'), 'other:1')
    assert.deepEqual(book.update(new Map([['n4', 'n4:1']])), { left: ['n3'], moved: ['n4'] })
  })
})
