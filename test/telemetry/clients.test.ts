import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ClientAccount, ClientAccounts } from '../../src/rpc/client-accounts.ts'
import { ClientActivity } from '../../src/telemetry/clients/client-activity.ts'
import { usesOfRead } from '../../src/telemetry/clients/key-uses.ts'
import { mergeReports, nodeReport } from '../../src/telemetry/clients/reports.ts'
import { CAPACITY } from '../../src/telemetry/clients/sketch.ts'
import { methodOfRead, methodOfWrite } from '../../src/requests/kv-methods.ts'
import { type Method, Request } from '../../src/requests/request.ts'
import { clientsReport, type ClientsReport, type HotKey } from '../../src/wire/admin/clients.ts'
import {
  decodeCommand,
  encodeCommand,
  readAddress,
  withAddress,
  commandSize,
  loggedCommand,
} from '../../src/wire/log/command.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { EncodedEntries, type ReadRequest } from '../../src/wire/keys/reads.ts'
import type { Operation } from '../../src/wire/types.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { ManualClock } from '../support/manual-clock.ts'

const bytes = (text: string): Buffer => Buffer.from(text)
const text = (key: Uint8Array): string => Buffer.from(key).toString()
const LATEST = { keys: [], consistency: 'linearizable', revision: 0 } as const
const IGNORED = { succeeded() {}, failed() {}, aborted() {} }

function rangeRead(from: string, to?: string): ReadRequest {
  return { ...LATEST, range: { ...WHOLE_RANGE, from: bytes(from), to: to === undefined ? to : bytes(to) } }
}

/** The accounting of one node, without its ports or its store. */
class Node {
  readonly clock = new ManualClock()
  readonly leases = new Set<bigint>()
  readonly accounts = new ClientAccounts(this.clock)
  readonly activity = new ClientActivity({
    id: 'n1',
    clock: this.clock,
    hasLease: (id) => this.leases.has(id),
  })
  #port = 0

  connect(name: string): ClientAccount {
    const counters = { bytesRead: 0, bytesWritten: 0, destroy() {}, once() {} }
    const account = this.accounts.open({ ...counters, remoteAddress: '10.0.0.1', remotePort: ++this.#port })
    account.touch()
    return Object.assign(account, { name })
  }

  read(account: ClientAccount, body: ReadRequest, result?: unknown): Request {
    return this.#finish(account, methodOfRead(body), body, result)
  }

  get(account: ClientAccount, key: string): Request {
    return this.read(account, { ...LATEST, keys: [bytes(key)] })
  }

  write(account: ClientAccount, operation: Operation): void {
    this.#finish(account, methodOfWrite(operation), commandOf(NO_SESSION, operation))
  }

  /** Encodes and decodes it too, which fails unless all numbers are integers. */
  report(limit = 0): ClientsReport {
    const { activity, accounts, clock } = this
    const own = nodeReport({
      node: 'n1',
      now: clock.now(),
      accounts: accounts.all(),
      activity,
      watches: new Map(),
    })
    return clientsReport.decode(clientsReport.encode(mergeReports([own], limit)))
  }

  #finish(
    account: ClientAccount,
    method: Method<unknown, unknown>,
    body: unknown,
    result?: unknown,
  ): Request {
    const request = new Request(
      IGNORED,
      method,
      body,
      { account, address: account.address },
      IGNORED,
      0,
      undefined,
    )
    request.result = result
    this.activity.finished(request, account, this.clock.now())
    return request
  }
}

const named = ({ key, clients }: HotKey): string[] => [text(key), clients[0]!.name]

describe('hot keys', () => {
  it('include a hammered key and a rare list among many keys, in bounded memory', () => {
    const node = new Node()
    const [hammer, lister] = [node.connect('hammer'), node.connect('lister')]
    const others = Array.from({ length: 200 }, (_, i) => node.connect(`app ${i}`))
    for (let i = 0; i < 40_000; i++) {
      // A strict rhythm, which a fixed sampling interval could miss entirely.
      if (i % 4 === 0) node.get(hammer, 'flags:dark')
      else node.get(others[i % 200]!, `users/${i}`)
      if (i % 10_000 === 0) node.read(lister, rangeRead('pods/', 'pods0'))
    }
    const { hotKeys, hotPrefixes } = node.report()
    assert.deepEqual(named(hotKeys[0]!), ['flags:dark', 'hammer'])
    assert.ok(Math.abs(hotKeys[0]!.readsPerSecond - 10_000) < 1500, String(hotKeys[0]!.readsPerSecond))
    assert.equal(hotKeys.length, 1)
    assert.deepEqual(
      hotPrefixes.map(({ key }) => text(key)),
      ['users/', 'flags:', 'pods/'],
    )
    assert.deepEqual([named(hotPrefixes[2]!), hotPrefixes[2]!.listsPerSecond], [['pods/', 'lister'], 4])
    assert.ok(node.activity.hotKeys.recent('keys', node.clock.now()).tallies.length <= CAPACITY)
  })

  it('name a rare lister of a prefix before its many small readers', () => {
    const node = new Node()
    const lister = node.connect('lister')
    const others = Array.from({ length: 150 }, (_, i) => node.connect(`app ${i}`))
    const page = { revision: 1, entries: EncodedEntries.of([Buffer.alloc(1 << 20)], 1) }
    node.read(lister, rangeRead('orders/', 'orders0'), page)
    for (let i = 0; i < 3000; i++) node.get(others[i % 150]!, `orders/${i}`)
    assert.deepEqual(named(node.report().hotPrefixes[0]!), ['orders/', 'lister'])
  })

  it('give a client that has just started the rate that it has in total', () => {
    const node = new Node()
    node.get(node.connect('app'), 'a/b')
    node.clock.pass(3000)
    const hammer = node.connect('hammer')
    for (let i = 0; i < 8; i++) node.get(hammer, 'flag')
    hammer.requests = 8
    node.clock.pass(1000)
    const { clients, hotKeys } = node.report()
    assert.equal(clients.find(({ name }) => name === 'hammer')!.requestsPerSecond, 8)
    assert.deepEqual([hotKeys[0]!.readsPerSecond, hotKeys[0]!.clients[0]!.requestsPerSecond], [2, 8])
  })

  it('are forgotten after a few seconds', () => {
    const node = new Node()
    for (let i = 0; i < 5; i++) node.get(node.connect('app'), 'a/b')
    node.clock.pass(3000)
    assert.equal(node.report().hotKeys.length, 1)
    node.clock.pass(2000)
    assert.deepEqual([node.report().hotKeys, node.report().hotPrefixes], [[], []])
  })

  it('count all keys of a batch for their prefix, but none of them as hot', () => {
    const node = new Node()
    const puts = Array.from({ length: 1000 }, (_, i) => ({ key: bytes(`bulk/${i}`), value: bytes('v') }))
    node.write(node.connect('loader'), { type: 'putMany', puts })
    const { hotKeys, hotPrefixes } = node.report()
    assert.deepEqual([hotKeys, hotPrefixes[0]!.writesPerSecond], [[], 1000])
  })

  it('exclude whatever is written, read, listed and deleted once, at any load', () => {
    for (const count of [1, 10, 5000]) {
      const node = new Node()
      const app = node.connect('app')
      const value = Buffer.alloc(1 << 20)
      for (let i = 0; i < count; i++) {
        node.write(app, { type: 'put', key: bytes(`${i}/k`), value })
        node.get(app, `${i}/k`)
        node.write(app, { type: 'delete', key: bytes(`other${i}/k`) })
        node.read(app, rangeRead(`list${i}/`, `list${i}0`))
      }
      assert.deepEqual([node.report().hotKeys, node.report().hotPrefixes], [[], []])
    }
  })

  it('include a single large list, and a key whose reads span both generations', () => {
    const node = new Node()
    const app = node.connect('app')
    const page = { revision: 1, entries: EncodedEntries.of([Buffer.alloc(1 << 20)], 1) }
    node.read(app, rangeRead('orders/', 'orders0'), page)
    for (let i = 0; i < 6; i++) {
      node.clock.pass(700)
      node.get(app, 'flag')
    }
    const { hotKeys, hotPrefixes } = node.report()
    assert.deepEqual(
      [...hotKeys, ...hotPrefixes].map(({ key }) => text(key)),
      ['flag', 'orders/'],
    )
  })

  it('include a large list on a node that serves only one of its later pages', () => {
    const node = new Node()
    const page = { revision: 1, entries: EncodedEntries.of([Buffer.alloc(100_000)], 1) }
    node.read(node.connect('lister'), rangeRead('orders/999\0', 'orders0'), page)
    const { hotPrefixes } = node.report()
    assert.deepEqual(hotPrefixes.map(named), [['orders/', 'lister']])
    assert.deepEqual([hotPrefixes[0]!.readsPerSecond, hotPrefixes[0]!.listsPerSecond], [1, 0])
  })

  it('are truncated', () => {
    const node = new Node()
    for (let i = 0; i < 5; i++) node.get(node.connect('app'), 'k'.repeat(5000))
    const { key, truncated } = node.report().hotKeys[0]!
    assert.deepEqual([key.length, truncated], [256, true])
  })

  it('attribute all pages of a list to its prefix, as one list', () => {
    const useOf = (from: string, to?: string): string[] => {
      const { key, access } = usesOfRead(rangeRead(from, to)).at(0)!
      return [text(key), access]
    }
    assert.deepEqual(useOf('pods/', 'pods0'), ['pods/', 'list'])
    assert.deepEqual(useOf('pods/web-7\0', 'pods0'), ['pods/', 'page'])
    assert.deepEqual(useOf('log/a', 'log/m'), ['log/', 'list'])
    assert.deepEqual(useOf('\0'), ['', 'list'])
    assert.deepEqual(useOf('one', 'one\0'), ['one', 'read'])
  })
})

describe('the report of clients', () => {
  it('keeps the top client by each measure when it is cut short', () => {
    const node = new Node()
    for (let i = 0; i < 20; i++) node.connect(`app ${i}`).costMs = 10 + i
    node.connect('hammer').requests = 9000
    const { clients, totalClients } = node.report(3)
    assert.deepEqual([clients.map(({ name }) => name), totalClients], [['app 19', 'app 18', 'hammer'], 21])
  })

  it('counts the renewed leases that still exist', () => {
    const node = new Node()
    const holder = node.connect('holder')
    node.leases.add(1n).add(2n)
    for (let i = 0; i < 2; i++)
      node.read(holder, { ...LATEST, leases: { leases: [1n, 2n, 3n], renew: true, keys: false } })
    assert.equal(node.report().clients[0]!.leases, 2)
    node.leases.delete(1n)
    assert.equal(node.report().clients[0]!.leases, 1)
  })

  it('has a bounded list of slow requests, which one stalled client cannot fill', () => {
    const node = new Node()
    const [flood, victim] = [node.connect('flood'), node.connect('victim')]
    const slow = (account: ClientAccount): void =>
      node.activity.slow(node.get(account, 'k'), { method: 'Get', error: '' }, [{ name: 'read', micros: 7 }])
    slow(victim)
    for (let i = 0; i < 500; i++) slow(flood)
    assert.deepEqual(
      node
        .report()
        .slowRequests.map(({ name }) => name)
        .sort(),
      ['flood', 'flood', 'victim'],
    )
    for (let i = 0; i < 200; i++) {
      node.clock.pass(1000)
      slow(flood)
    }
    assert.equal(node.activity.slowRequests.length, 128)
  })
})

describe("a client's address in a log entry", () => {
  it('does not change the command, and cannot be set by a client', () => {
    const plain = encodeCommand(commandOf(NO_SESSION, { type: 'put', key: bytes('k'), value: bytes('v') }))
    const addressed = withAddress(plain, '10.0.0.1:4000')
    assert.equal(readAddress(addressed), '10.0.0.1:4000')
    assert.deepEqual(decodeCommand(addressed), decodeCommand(plain))
    const decoded = decodeCommand(addressed)
    assert.equal(readAddress(loggedCommand(decoded, commandSize(decoded), addressed, {})), undefined)
  })
})
