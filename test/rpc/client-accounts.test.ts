import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import { type ClientAccount, ClientAccounts } from '../../src/rpc/client-accounts.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { Scheduler, Priority } from '../../src/common/scheduler.ts'
import { socketReader } from '../../src/rpc/socket-reader.ts'

class FakeSocket extends EventEmitter {
  bytesRead = 0
  bytesWritten = 0
  remoteAddress = '10.0.0.1'
  remotePort = 4000

  destroy(): void {
    this.emit('close')
  }
}

function setUp() {
  const clock = new ManualClock()
  const accounts = new ClientAccounts(clock)
  const socket = new FakeSocket()
  return { clock, accounts, socket, account: accounts.open(socket) }
}

function identify(account: ClientAccount, path: string, headers: Record<string, string>): ClientAccount {
  account.identify(path, new Map(Object.entries(headers)))
  return account
}

describe('a client account', () => {
  it('has rates for the last few seconds only, and no timer while idle', () => {
    const { clock, socket, account } = setUp()
    assert.equal(clock.timerCount, 0)
    clock.pass(3_600_000)
    for (let second = 0; second < 10; second++) {
      account.touch()
      account.requests += second < 5 ? 1000 : 10
      socket.bytesWritten += 500
      clock.pass(1000)
      if (second === 0) assert.equal(account.rates(clock.now()).requests, 1000)
    }
    assert.deepEqual(account.rates(clock.now()), {
      requests: 10,
      refused: 0,
      bytesIn: 0,
      bytesOut: 500,
      costMs: 0,
    })
    for (let second = 0; second < 5; second++) clock.pass(1000)
    assert.equal(account.rates(clock.now()).requests, 0)
    assert.equal(clock.timerCount, 0)
  })

  it('is charged once for its turns, whether they are nested or queued', async () => {
    const { clock, accounts, account } = setUp()
    const other = accounts.open(new FakeSocket())
    const scheduler = new Scheduler(clock)
    scheduler.run(Priority.Input, account, () => {
      clock.spend(2)
      scheduler.run(Priority.Input, account, () => clock.spend(3))
    })
    scheduler.run(Priority.Input, other, () => clock.spend(1))
    assert.deepEqual([account.costMs, other.costMs], [5, 0])
    await clock.settle()
    assert.deepEqual([account.costMs, other.costMs], [5, 1])
  })

  it('is not charged for a pause of the process during a small request', () => {
    const { clock, account } = setUp()
    socketReader(new Scheduler(clock), new PassThrough(), () => clock.spend(80), account)(Buffer.alloc(256))
    assert.equal(account.costMs, 0.5)
  })

  it('is named by its header or its user agent, in bounded plain text', () => {
    const nameOf = (headers: Record<string, string>): string =>
      identify(setUp().account, '/balsa.v1.Kv/Get', headers).name
    assert.equal(nameOf({ 'balsa-client-name': 'caf%C3%A9', 'user-agent': 'curl' }), 'café')
    assert.equal(nameOf({ 'user-agent': 'curl/8 %41' }), 'curl/8 %41')
    assert.equal(nameOf({ 'balsa-client-name': '100%' }), '100%')
    assert.equal(nameOf({ 'balsa-client-name': 'a%1B%0Ab' }), 'a  b')
    assert.equal(nameOf({ 'balsa-client-name': '%F0%9F%98%80'.repeat(500) }), '😀'.repeat(100))
  })

  it('shows IPv4 and IPv6 addresses in their usual form', () => {
    const { accounts } = setUp()
    const addressOf = (remoteAddress: string): string =>
      accounts.open(Object.assign(new FakeSocket(), { remoteAddress })).address
    assert.deepEqual(['::ffff:10.0.0.2', '::1'].map(addressOf), ['10.0.0.2:4000', '[::1]:4000'])
  })
})

describe('closed connections', () => {
  function useOnce(accounts: ClientAccounts, name: string): void {
    const socket = new FakeSocket()
    const account = identify(accounts.open(socket), '/v3/kv/put', { 'user-agent': name })
    account.touch()
    account.requests++
    socket.bytesRead = 100
    socket.destroy()
  }

  it('add up per address and name, and are then forgotten', () => {
    const { clock, accounts, socket } = setUp()
    socket.destroy()
    for (let i = 0; i < 50; i++) useOnce(accounts, 'curl')
    const summary = accounts.all().map((each) => [each.address, each.name, each.rates(clock.now())])
    assert.deepEqual(summary, [
      ['10.0.0.1', 'curl', { requests: 50, refused: 0, bytesIn: 5000, bytesOut: 0, costMs: 0 }],
    ])
    assert.equal(accounts.find(accounts.all()[0]!.number), undefined)
    for (let second = 0; second < 5; second++) clock.pass(1000)
    assert.deepEqual([accounts.all(), clock.timerCount], [[], 0])
  })

  it('take bounded memory', () => {
    const { accounts } = setUp()
    for (let i = 0; i < 1000; i++) useOnce(accounts, `job ${i}`)
    assert.equal(accounts.all().length, 1 + 256)
  })
})
