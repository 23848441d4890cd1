import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { applyAccessChange, AccessControl } from '../../src/kv/access-control.ts'
import { NO_BYTES } from '../../src/wire/protobuf.ts'
import type { RightsChange } from '../../src/wire/access-control.ts'

function after(rights: AccessControl, change: Partial<RightsChange>): AccessControl {
  const whole = { action: '', user: '', role: '', password: NO_BYTES, permission: null, ...change }
  const next = applyAccessChange(rights, whole, NEWEST_LEVEL)
  return next instanceof AccessControl ? next : rights
}

describe('a change to users and roles', () => {
  it('keeps the size exact and the names sorted', () => {
    const actions = ['addUser', 'addRole', 'grantRole', 'grantPermission', 'revokeRole', 'addUser']
    actions.push('deleteUser', 'deleteRole', 'enable', 'disable', 'revokePermission')
    let [rights, seed] = [AccessControl.NONE, 1]
    const below = (limit: number): number => (seed = (seed * 48271) % 0x7fffffff) % limit
    for (let i = 0; i < 2000; i++) {
      const permission = { from: Uint8Array.of(below(3)), to: NO_BYTES, read: true, write: false }
      const user = below(10) === 0 ? 'root' : `u${below(20)}`
      rights = after(rights, {
        action: actions[below(actions.length)]!,
        user,
        role: `r${below(4)}`,
        permission,
      })
      const decoded = AccessControl.decode(rights.encoded)
      assert.deepEqual([rights.size, decoded.isSorted], [decoded.size, true])
    }
    assert.ok(rights.table.changes > 500)
  })

  it('does not encode the other users', () => {
    const users = Array.from({ length: 100 }, (_, i) => ({
      name: `u${100 + i}`,
      password: NO_BYTES,
      roles: [],
    }))
    const rights = new AccessControl({ ...AccessControl.NONE.table, users })
    let reads = 0
    for (const user of users) Object.defineProperty(user, 'password', { get: () => (reads++, NO_BYTES) })
    assert.equal(after(rights, { action: 'addUser', user: 'u150a' }).table.users.length, 101)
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
