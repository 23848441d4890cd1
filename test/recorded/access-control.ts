import { AccessControl } from '../../src/kv/access/access-control.ts'
import type { Operation } from '../../src/wire/types.ts'

const permission = { from: Buffer.from('a'), to: Buffer.from('b'), read: true, write: false }
/** Users and roles. */
export const accessControl = new AccessControl({
  enabled: true,
  changes: 0,
  users: [{ name: 'root', password: Buffer.from([1, 2]), roles: ['root'] }],
  roles: [{ name: 'reader', permissions: [permission] }],
})

/** A change to the users and roles. */
export const grantPermission: Operation = {
  ...{ type: 'rights', action: 'grantPermission', user: '', role: 'reader', password: Buffer.alloc(0) },
  permission,
}
