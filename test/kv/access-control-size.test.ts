import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { applyAccessChange } from '../../src/kv/access/changes.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { NO_BYTES } from '../../src/wire/encoding/protobuf.ts'
import type { AccessChange } from '../../src/wire/access/access-control.ts'

function after(accessControl: AccessControl, change: Partial<AccessChange>): AccessControl {
  const whole = { action: '', user: '', role: '', password: NO_BYTES, permission: null, ...change }
  const next = applyAccessChange(accessControl, whole, NEWEST_LEVEL)
  return next instanceof AccessControl ? next : accessControl
}

describe('a change to users and roles', () => {
  it('keeps the size exact and the names sorted', () => {
    const actions = ['addUser', 'addRole', 'grantRole', 'grantPermission', 'revokeRole', 'addUser']
    actions.push('deleteUser', 'deleteRole', 'enable', 'disable', 'revokePermission')
    let [accessControl, seed] = [AccessControl.NONE, 1]
    const below = (limit: number): number => (seed = (seed * 48271) % 0x7fffffff) % limit
    for (let i = 0; i < 2000; i++) {
      const permission = { from: Uint8Array.of(below(3)), to: NO_BYTES, read: true, write: false }
      const user = below(10) === 0 ? 'root' : `u${below(20)}`
      accessControl = after(accessControl, {
        action: actions[below(actions.length)]!,
        user,
        role: `r${below(4)}`,
        permission,
      })
      const decoded = AccessControl.decode(accessControl.encoded)
      assert.deepEqual([accessControl.size, decoded.isSorted], [decoded.size, true])
    }
    assert.ok(accessControl.table.changes > 500)
  })

  it('does not encode the other users', () => {
    const users = Array.from({ length: 100 }, (_, i) => ({
      name: `u${100 + i}`,
      password: NO_BYTES,
      roles: [],
    }))
    const accessControl = new AccessControl({ ...AccessControl.NONE.table, users })
    let reads = 0
    for (const user of users) Object.defineProperty(user, 'password', { get: () => (reads++, NO_BYTES) })
    assert.equal(after(accessControl, { action: 'addUser', user: 'u150a' }).table.users.length, 101)
    assert.equal(reads, 0)
  })

  it('sorts an imported table', () => {
    const users = ['b', 'c', 'a'].map((name) => ({ name, password: NO_BYTES, roles: [] }))
    const imported = new AccessControl({ ...AccessControl.NONE.table, users })
    assert.equal(imported.user('a'), users[2])
    const { table } = after(imported, { action: 'addUser', user: 'bb' })
    assert.deepEqual(
      table.users.map(({ name }) => name),
      ['a', 'b', 'bb', 'c'],
    )
  })
})
