import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type Lock } from '../../src/index.ts'
import { countSurvivors } from '../support/garbage.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

let node: LiveNode
let client: BalsaClient

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = new BalsaClient({ endpoints: [node.clientAddress] })
})
after(async () => {
  await client.close()
  await node.stop()
})

describe("a lock's signal", () => {
  it('is freed with its listeners, and leaves nothing on shared signals', async () => {
    const shared = { signal: new AbortController().signal, stopSignal: new AbortController().signal }
    const listeners = () => Object.values(shared).map((signal) => getEventListeners(signal, 'abort').length)
    const signals: WeakRef<AbortSignal>[] = []
    const task = ({ signal }: Pick<Lock, 'signal'>): void => {
      signal.addEventListener('abort', () => {})
      signals.push(new WeakRef(signal))
      assert.ok(Math.max(...listeners()) <= 1)
    }
    await Promise.all(
      [shared, { ...shared, timeoutMs: 60_000 }].flatMap((options) => [
        client.lock('lock', task, options),
        client.runOnce('job', task, { rememberMs: DAY_MS, ...options }),
        client.runOnce('locked job', task, { rememberMs: DAY_MS, ...options, lock: 'lock' }),
        client.elect('election', options).then((leadership) => leadership.resign()),
      ]),
    )
    const failing = (term: Pick<Lock, 'signal'>): never => {
      task(term)
      throw new Error('failed')
    }
    await assert.rejects(client.lead('election', failing, { signal: shared.signal }), /failed/)
    assert.deepEqual(listeners(), [0, 0])
    await until('the signals to be collected', async () => (await countSurvivors(signals)) === 0)
  })

  it('follows a timeout that nothing else retains', async () => {
    const timeouts = [new WeakRef(AbortSignal.timeout(600_000))]
    await using _lock = await client.lock('timed', { stopSignal: timeouts[0]!.deref() })
    assert.equal(await countSurvivors(timeouts), 1)
  })

  it('follows the signal of a polyfill', async () => {
    const stop = Object.assign(new EventTarget(), { aborted: false })
    await using lock = await client.lock('polyfill', { stopSignal: stop as AbortSignal })
    assert.equal(lock.signal.aborted, false)
    stop.aborted = true
    stop.dispatchEvent(new Event('abort'))
    assert.equal(lock.signal.aborted, true)
  })

  it('can be passed to a call while it is being aborted', async () => {
    const stop = new AbortController()
    let call: Promise<Lock> | undefined
    stop.signal.addEventListener('abort', () => {
      call = client.lock('inner', { signal: outer.signal, timeoutMs: 60_000 })
    })
    await using outer = await client.lock('outer', { stopSignal: stop.signal })
    stop.abort()
    await assert.rejects(call!, { code: 'ABORTED' })
  })
})
