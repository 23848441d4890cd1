import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { describe, it } from 'node:test'
import { systemClock, waitAtMost } from '../../src/common/clock.ts'
import { Channel } from '../../src/rpc/channel.ts'
import { InternalErrors } from '../../src/telemetry/internal-errors.ts'
import { balsa } from '../cli/support/balsa.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { type Call, everyCall } from './support/every-call.ts'
import { type Fault, FaultyMethods, InjectedError } from './support/faulty-methods.ts'

/** Everything between a port and the driver. */
const DEPENDENCIES =
  /^(api\/|console\/(?!ui)|requests\/|telemetry\/(?!tracing)|server\/(health|descriptors)\.ts|replica\/store\.ts)/

/** These methods are the boundary under test. */
const BOUNDARY = /^(Request|InternalErrors)\.|\.aborted$/

const RESPONSE_TIMEOUT_MS = 20_000

/** A cluster with every feature on that sees requests. */
async function startCluster({ url }: IdentityProvider): Promise<LiveCluster> {
  const settings = { audit: 'on', etcdMetrics: 'on', electionMs: '2000' }
  const cluster = await LiveCluster.start(temporaryDirectory(), 2, 'faults', settings, { write() {} })
  await allFeatures(cluster.nodes)
  await fetch(`http://${cluster.addresses[0]}/v3/lease/grant`, { method: 'POST', body: '{"ID":7,"TTL":600}' })
  for (const line of [
    'user add root secret',
    `issuer add ci --url ${url} --audience ${AUDIENCE}`,
    'issuer bind ci --claim sub=web --role root',
    'rate-limit set ci#web --requests 1000000',
    'auth enable',
  ]) {
    const { exitCode, errors } = await balsa(...line.split(' '), '--endpoints', cluster.addresses.join())
    assert.equal(exitCode, 0, errors)
  }
  return cluster
}

describe('an unexpected error in a dependency of a handler', () => {
  // The test runner fails this test on any uncaught exception or unhandled rejection.
  it('ends at most its call and is counted, for every call and every dependency', async (t) => {
    using faults = await FaultyMethods.wrap(DEPENDENCIES, BOUNDARY)
    const reports = t.mock.method(InternalErrors.prototype, 'add')
    await using provider = await IdentityProvider.start()
    await using cluster = await startCluster(provider)
    const targets = cluster.addresses.map((address) => ({ address, channel: new Channel(address, {}) }))
    t.after(() => targets.forEach(({ channel }) => channel.close()))
    const injected = new Map<string, number>()

    /** Each call has a new token, so that its authentication is asynchronous. */
    const responds = async (
      call: Call,
      target: (typeof targets)[number],
      fault?: Fault,
    ): Promise<boolean> => {
      const token = await provider.sign({ jti: randomUUID() })
      let hasResponded = false
      faults.armed = fault
      const responded = call({ ...target, token }).then(() => void (hasResponded = true))
      await waitAtMost(systemClock(), RESPONSE_TIMEOUT_MS, responded)
      return hasResponded
    }
    for (const [name, call] of everyCall())
      for (const target of targets) {
        const found: Fault[] = (faults.found = [])
        assert.ok(await responds(call, target), name)
        faults.found = undefined
        for (const fault of found) {
          assert.ok(await responds(call, target, fault), `${name} hangs if ${fault.name} at ${fault.callers}`)
          if (faults.armed === undefined) injected.set(fault.name, (injected.get(fault.name) ?? 0) + 1)
          faults.armed = undefined
        }
      }

    const reported = [...new Set(reports.mock.calls.map(({ arguments: [error] }) => error as Error))]
    assert.deepEqual(
      reported.filter((error) => !(error instanceof InjectedError)),
      [],
    )
    for (const [fault, count] of injected)
      // Whatever keeps a node from reaching a peer is shown as that peer's failure.
      if (!fault.startsWith('PeerChannels.'))
        assert.equal(reported.filter(({ message }) => message === fault).length, count, fault)
    assert.ok(injected.size > 100, `only ${injected.size} faults were injected`)
    for (const address of cluster.addresses) {
      assert.ok((await fetch(`http://${address}/livez`)).ok)
      assert.match(
        await (await fetch(`http://${address}/metrics`)).text(),
        /^balsa_internal_errors_total [1-9]/m,
      )
    }
  })
})
