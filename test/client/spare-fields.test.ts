import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DEFAULT_LIMITS } from '../../src/client/calls/arguments.ts'
import { Namespace } from '../../src/client/calls/namespace.ts'
import { toWireChange, type AccessControlChange } from '../../src/client/access/access-control.ts'
import { type Operation, prepareTransaction } from '../../src/client/keys/transaction.ts'
import { InvalidArgumentError } from '../../src/common/errors.ts'

const namespace = new Namespace(DEFAULT_LIMITS)

describe('extra fields in an operation', () => {
  const encode = (operation: object) =>
    prepareTransaction({ then: [operation as Operation] }, namespace).transaction

  it('are ignored if they do not change its meaning', () => {
    const cases: [object, object][] = [
      [{ get: 'a' }, { previous: false, reverse: true, limit: 1, value: 'x', leaseId: null }],
      [{ delete: 'a' }, { previous: null, reverse: false, limit: null, value: null }],
      [
        { put: 'a', value: 'b' },
        { previous: null, reverse: false },
      ],
      [{ scan: { prefix: 'a' } }, { previous: false, reverse: null }],
      [{ transaction: {} }, { previous: false }],
    ]
    for (const [operation, spare] of cases)
      assert.deepEqual(encode({ ...operation, ...spare }), encode(operation))
  })

  it('are rejected otherwise', () => {
    for (const operation of [
      { delete: { prefix: 'a' }, limit: 0 },
      { delete: 'a', value: '' },
      { get: 'a', ttlMs: 1000 },
      { get: 'a', limit: 0 },
      { scan: {}, value: 'x' },
    ])
      assert.throws(() => encode(operation), InvalidArgumentError, JSON.stringify(operation))
  })
})

describe('extra fields in a permission change', () => {
  const encode = (change: object) => toWireChange(change as AccessControlChange, namespace)

  it('are ignored if they do not change its meaning', async () => {
    const cases: [object, object][] = [
      [
        { action: 'revokePermission', role: 'web', range: { prefix: 'a' } },
        { read: true, write: false },
      ],
      [{ action: 'deleteUser', user: 'ann' }, { password: 'secret' }],
      [{ action: 'grantRole', user: 'ann', role: 'web' }, { password: 'secret' }],
      [
        { action: 'addRole', role: 'web' },
        { range: null, user: '', write: false },
      ],
    ]
    for (const [change, spare] of cases)
      assert.deepEqual(await encode({ ...change, ...spare }), await encode(change))
  })

  it('are rejected otherwise', async () => {
    for (const change of [
      { action: 'addUser', user: 'ann', role: 'web' },
      { action: 'addUser', user: 'ann', pasword: '' },
      { action: 'deleteUser', user: 'ann', role: 'web' },
      { action: 'deleteRole', role: 'web', user: 'ann' },
      { action: 'revokePermission', role: 'web', range: { prefix: 'a' }, user: 'ann' },
    ])
      await assert.rejects(encode(change), InvalidArgumentError, JSON.stringify(change))
  })
})
