import assert from 'node:assert/strict'
import { type EtcdCall, byGrpc, omitEmpty } from '../../test/api/etcd/support/etcd-client.ts'
import { Watching } from '../../test/api/etcd/support/watching.ts'
import type { Rng } from '../sim/engine/rng.ts'

const b = (text: string): string => Buffer.from(text, 'latin1').toString('base64')
const ALL = { key: b('\0'), range_end: b('\0') }

interface ApiResponse {
  readonly header: { readonly revision: string }
  readonly kvs?: readonly object[]
  readonly leases?: readonly { readonly ID: string }[]
  readonly grantedTTL?: string
  readonly keys?: readonly string[]
  readonly users?: readonly string[]
  readonly roles?: readonly string[]
  readonly perm?: readonly Record<string, string>[]
}

type Call = (method: string, request?: object) => Promise<ApiResponse>

/** Throws on refusals, so that two refusals cannot be mistaken for equal contents. */
function strict(ask: EtcdCall): Call {
  return async (method, request = {}) => {
    const answer = await ask(method, request)
    if ('code' in answer) assert.fail(`${method}: ${JSON.stringify(answer)}`)
    return answer as ApiResponse
  }
}

/** A sequence of random requests that continues from one store to the next. */
export class History {
  compacted = 0
  readonly #rng: Rng
  readonly #leases: string[] = []
  #names = 0

  constructor(rng: Rng) {
    this.#rng = rng
  }

  async extend(address: string, maxSteps: number): Promise<void> {
    using ask = byGrpc(address)
    for (let left = this.#rng.below(maxSteps + 1); left > 0; left--) await this.#step(strict(ask))
  }

  async #step(call: Call): Promise<void> {
    const rng = this.#rng
    const roll = rng.below(100)
    if (roll < 55) await call('KV.Put', this.#put(this.#key()))
    else if (roll < 70) {
      const keys = new Set(Array.from({ length: 1 + rng.below(20) }, () => this.#key()))
      const success = [...keys].map((key) =>
        rng.chance(0.8) ? { request_put: this.#put(key) } : { request_delete_range: { key: b(key) } },
      )
      await call('KV.Txn', { success })
    } else if (roll < 82) await call('KV.DeleteRange', this.#range())
    else if (roll < 90) {
      const ID = String(rng.pick([0n, 2n ** 62n]) + BigInt(++this.#names))
      await call('Lease.LeaseGrant', { ID, TTL: 3600 + rng.below(100_000) })
      this.#leases.push(ID)
    } else if (roll < 94) {
      const ID = this.#leases.shift()
      if (ID !== undefined) await call('Lease.LeaseRevoke', { ID })
    } else if (roll < 96) {
      const revision =
        Number((await call('KV.Range', { key: b('a') })).header.revision) - rng.pick([0, 1, 20])
      if (revision <= this.compacted + 1) return
      await call('KV.Compact', { revision, physical: rng.chance(0.5) })
      this.compacted = revision
    } else {
      const name = `${rng.pick(['app', 'system:node:', 'Zoë '])}${++this.#names}`
      const perm = { permType: rng.pick(['READ', 'WRITE', 'READWRITE']), ...this.#range() }
      await call('Auth.RoleAdd', { name })
      await call('Auth.RoleGrantPermission', { name, perm })
      await call('Auth.UserAdd', {
        name,
        ...(rng.chance(0.5) ? { password: 'secret' } : { options: { no_password: true } }),
      })
      await call('Auth.UserGrantRole', { user: name, role: name })
    }
  }

  #key(): string {
    return this.#rng.pick(['a', '/registry/', '\xff\0', 'long'.repeat(1200)]) + String(this.#rng.below(12))
  }

  #range(): object {
    const key = this.#key()
    return { key: b(key), range_end: b(this.#rng.pick(['', '', `${key}~`, '\0'])) }
  }

  #put(key: string): object {
    const rng = this.#rng
    const value = Buffer.alloc(rng.pick([0, 1, 30, 30, 300, 300, 4050, 20_000]), rng.below(256))
    return { key: b(key), value, lease: rng.chance(0.5) ? '0' : rng.pick(['0', ...this.#leases]) }
  }
}

/** Everything that a client can read from a store, including its history from a given revision. */
export async function contentsOf(address: string, from: number): Promise<Map<string, unknown>> {
  using ask = byGrpc(address)
  const call = strict(ask)
  const { header, kvs } = await call('KV.Range', ALL)
  const newest = Number(header.revision)
  const contents = new Map<string, unknown>([
    ['revision', newest],
    ['keys', kvs],
  ])
  for (let revision = from; revision <= newest; revision++)
    contents.set(`keys at ${revision}`, (await call('KV.Range', { ...ALL, revision })).kvs)
  contents.set('events', await eventsOf(address, Math.max(2, from), newest))

  const leases = ((await call('Lease.LeaseLeases')).leases ?? []).map(({ ID }) => ID).sort()
  const { users = [] } = await call('Auth.UserList')
  // Balsa always has this role.
  const roles = ((await call('Auth.RoleList')).roles ?? []).filter((role) => role !== 'root')
  contents.set('names', { leases, users, roles })
  for (const ID of leases) {
    const { grantedTTL, keys } = await call('Lease.LeaseTimeToLive', { ID, keys: true })
    contents.set(`lease ${ID}`, [grantedTTL, keys?.toSorted()])
  }
  for (const name of users) contents.set(`user ${name}`, (await call('Auth.UserGet', { name })).roles)
  for (const role of roles) {
    const { perm } = await call('Auth.RoleGet', { role })
    contents.set(
      `role ${role}`,
      perm?.map((each) => ({ permType: 'READ', ...each })),
    )
  }
  return contents
}

async function eventsOf(address: string, from: number, to: number): Promise<object[]> {
  const all: object[] = []
  if (from > to) return all
  using watching = new Watching(address)
  const timer = setTimeout(() => watching[Symbol.dispose](), 60_000)
  await watching.create({ ...ALL, start_revision: from })
  for (let seen = 0; seen < to;) {
    const { events = [], canceled } = await watching.next()
    assert.ok(!canceled, `the watch from revision ${from} was canceled`)
    for (const event of events) {
      all.push({ type: 'PUT', ...omitEmpty(event) })
      seen = Number(event.kv.mod_revision)
    }
  }
  clearTimeout(timer)
  return all
}
