import assert from 'node:assert/strict'
import dns from 'node:dns'
import { Socket } from 'node:net'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { listLimits } from '../../src/client/admin/operator-call.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { callCluster, callRuntime } from '../../src/client/network/cluster-call.ts'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import { unaryCall } from '../../src/client/network/unary-call.ts'
import { diagnosisOf } from '../../src/common/errors.ts'
import { Hosts } from '../../src/rpc/hosts.ts'
import { statusMethod } from '../../src/wire/services.ts'
import { FakeDns, type Response } from '../support/fake-dns.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'

/** Names whose addresses all drop packets. */
class Lab {
  readonly clock = new ManualClock()
  readonly dns = new FakeDns(this.clock)
  readonly sockets = new Map<string, Socket>()
  readonly hosts = new Hosts({
    clock: this.clock,
    lookup: this.dns.lookup,
    connect: (address) => this.sockets.set(address, new Socket()).get(address)!,
  })
  readonly connector = grpcConnector(undefined, undefined, this.hosts)

  constructor(response: Response) {
    this.dns.responses.set('a', response).set('b', response)
  }

  get dialing(): string[] {
    return [...this.sockets].filter(([, { destroyed }]) => !destroyed).map(([address]) => address)
  }

  /** Returns the attempt's failures, and a function that closes it. */
  connect(): { readonly failures: string[]; readonly close: () => void } {
    const failures: string[] = []
    const listener = { connected() {}, moved() {}, failed: (details: string) => void failures.push(details) }
    const attempt = this.hosts.connect('a', 1, listener)
    return { failures, close: () => attempt.close() }
  }
}

describe('an attempt at the last address of a name', () => {
  async function attemptWith(response: Response): Promise<{ lab: Lab; failures: string[] }> {
    const lab = new Lab([10, 'old'])
    const first = lab.connect()
    await lab.clock.advance(10)
    first.close()
    lab.dns.responses.set('a', response)
    const { failures } = lab.connect()
    await lab.clock.advance(250)
    assert.deepEqual([lab.dialing, failures], [['old'], []])
    return { lab, failures }
  }

  it('ends when the name turns out to be gone', async () => {
    const { lab, failures } = await attemptWith([300, 'ENOTFOUND'])
    await lab.clock.advance(50)
    assert.deepEqual([lab.dialing, failures, lab.clock.timers], [[], ['ENOTFOUND'], []])
  })

  it('moves to the new address when a failing server recovers', async () => {
    const { lab } = await attemptWith([10, 'EAI_AGAIN'])
    lab.dns.responses.set('a', [10, 'new'])
    await lab.clock.advance(20)
    assert.deepEqual(lab.dialing, ['new'])
  })

  it('reports both failures, and ends the lookups', async () => {
    const { lab, failures } = await attemptWith([10, 'EAI_AGAIN'])
    lab.sockets.get('old')!.emit('error', new Error('refused'))
    assert.deepEqual([failures, lab.clock.timers], [['EAI_AGAIN; refused'], []])
  })

  it('ends the lookups once it has connected', async () => {
    const { lab } = await attemptWith([10, 'EAI_AGAIN'])
    lab.sockets.get('old')!.emit('connect')
    await lab.clock.advance(5000)
    assert.equal(lab.dns.started.length, 2)
  })
})

describe('a call during a slow lookup', () => {
  const SLOW = /: the DNS lookup of [ab] is slow$/

  function get(lab: Lab, timeoutMs: number, waitForLookups = false): Outcome<unknown> {
    const runtime = { connector: lab.connector, clock: lab.clock, random: () => 0 }
    return new Outcome(new BalsaClient({ endpoints: ['a:1'], timeoutMs, waitForLookups }, runtime).get('k'))
  }

  for (const [timeoutMs, code] of [
    [1000, 'TIMEOUT'],
    [4500, 'UNAVAILABLE'],
  ] as const)
    it(`names the lookup when it fails with ${code}`, async () => {
      const lab = new Lab([5000, 'new'])
      const call = get(lab, timeoutMs)
      await lab.clock.advance(timeoutMs)
      assert.equal((call.error as { code?: string }).code, code)
      assert.match(call.error!.message, SLOW)
      assert.deepEqual(lab.dns.started, ['a', 'a'])
    })

  it('can extend its timeout until the lookup ends', async () => {
    const lab = new Lab([2500, 'new'])
    const call = get(lab, 1000, true)
    await lab.clock.advance(2999)
    assert.deepEqual([call.settled, lab.dialing], [false, ['new']])
    await lab.clock.advance(1)
    assert.equal(call.settled, true)
  })

  it('extends it also if the lookup has ended shortly before', async () => {
    const lab = new Lab([4600, 'new'])
    const call = get(lab, 5000, true)
    await lab.clock.advance(8000)
    assert.equal(call.settled, false)
    // At most one timeout after the lookup and the head start of its connection.
    await lab.clock.advance(4600 + 250 + 5000 - 8000)
    assert.equal(call.settled, true)
  })

  for (const isWrite of [false, true])
    it(`has a diagnosis if it is a unary ${isWrite ? 'write' : 'read'}`, async () => {
      const { clock, hosts } = new Lab([5000, 'new'])
      const call = unaryCall('a:1', statusMethod, { activityMs: 0 }, 1, { hosts, isWrite })
      clock.pass(250)
      await assert.rejects(call, { message: SLOW, diagnosis: 'LOOKUP_PENDING', outcomeUnknown: false })
    })

  it('names the lookup if no endpoint could be probed', async () => {
    const { clock, connector } = new Lab([5000, 'new'])
    const send = (): Promise<never> => new Promise(() => {})
    const options = { endpoints: ['a:1', 'b:1'], timeoutMs: 2000, isWrite: false, send }
    const call = new Outcome(callCluster(callRuntime(connector, clock), options))
    await clock.advance(2000)
    assert.match(call.error!.message, SLOW)
    assert.equal(diagnosisOf(call.error), 'LOOKUP_PENDING')
  })

  for (const isTimeoutGiven of [true, false])
    it(`${isTimeoutGiven ? 'keeps an explicit' : 'restarts a default'} timeout of an operator`, async (t) => {
      const gone = Object.assign(new Error('gone'), { code: 'ENOTFOUND' })
      let fail = (): void => {}
      t.mock.method(dns, 'lookup', (_name: string, _options: unknown, done: (error: Error) => void) => {
        fail = () => done(gone)
      })
      const options = { endpoints: [`${isTimeoutGiven}.test:1`], timeoutMs: 400, isTimeoutGiven }
      const call = assert.rejects(
        listLimits(options),
        isTimeoutGiven ? /true\.test is slow$/ : /gone|ENOTFOUND/,
      )
      await (isTimeoutGiven ? call : sleep(1000))
      fail()
      await call
    })
})
