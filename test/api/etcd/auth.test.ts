import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { authMethods } from '../../../src/api/etcd/admin/auth.ts'
import { errors } from '../../../src/api/etcd/errors.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import { AccessControl } from '../../../src/kv/access/access-control.ts'

type Callers = Parameters<typeof authMethods>[1]

function accessControlWith(password: string): AccessControl {
  const ann = { name: 'ann', password: Buffer.from(password), roles: [] }
  return new AccessControl({ enabled: true, users: [ann], roles: [], changes: 1 })
}

describe("users of etcd's API", () => {
  it('get a token tied to the password they presented, even if it changes concurrently', async () => {
    const machine = { accessControl: accessControlWith('old') }
    const callers = {
      issue: async (_claims: object, hash: Buffer) => `tied to ${hash.toString()}`,
      userWith() {
        machine.accessControl = accessControlWith('new')
        return Promise.resolve('ann')
      },
    }
    const node = { replica: { machine }, header: () => ({}), whenServing() {} }
    const { Authenticate } = authMethods(node as unknown as EtcdNode, callers as unknown as Callers)
    const { token } = (await Authenticate!({ name: 'ann', password: 'p' } as never, {}, 0)) as {
      token: string
    }
    assert.equal(token, 'tied to old')
  })

  it('may see their own roles', async () => {
    const callers = { userOf: () => 'ann' }
    const read = (): Promise<never> => Promise.reject(errors.permissionDenied)
    const node = {
      replica: { machine: { accessControl: accessControlWith('p') } },
      store: { read },
      header: () => ({}),
    }
    const { UserGet } = authMethods(node as unknown as EtcdNode, callers as unknown as Callers)
    assert.deepEqual(await UserGet!({ name: 'ann' } as never, {}, 0), { header: {}, roles: [] })
    await assert.rejects(UserGet!({ name: 'bob' } as never, {}, 0), errors.permissionDenied)
  })

  it('are authenticated before a password is hashed, which is expensive', async () => {
    const node = { check: () => Promise.reject(errors.userEmpty) }
    const { UserAdd } = authMethods(node as unknown as EtcdNode, {} as Callers)
    let refusal: unknown
    UserAdd!({ name: 'eve', password: 'p' } as never, {}, 0).catch((error: unknown) => (refusal = error))
    await new Promise(setImmediate)
    assert.equal(refusal, errors.userEmpty)
  })
})
