import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { after, before, describe, it, type TestContext } from 'node:test'
import { BlockingCaller } from '../../src/api/queue/blocking-caller.ts'
import { GracePeriods } from '../../src/api/queue/grace-periods.ts'
import type { BalsaClient } from '../../src/client/client.ts'
import { Router } from '../../src/requests/router.ts'
import { refusal } from '../../src/wire/errors/error-detail.ts'
import type { Command } from '../../src/wire/types.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { LocksClient, queued, tokensIn } from './support/locks-client.ts'

const METHODS = ['Lock', 'StartJob', 'EtcdLock', 'Campaign', 'v3/lock/lock', 'v3/election/campaign']

let cluster: LiveCluster
let client: BalsaClient
let home: string
let lease: string

before(async () => {
  cluster = await LiveCluster.start(temporaryDirectory(), 2, 'canceled')
  await allFeatures(cluster.nodes)
  client = cluster.client
  home = cluster.addresses[0]!
  lease = (await client.lease({ ttlMs: 600_000 })).id
})

after(() => cluster[Symbol.asyncDispose]())

/** Resolves to true if the lock is granted. A job takes it after the lock of its id, `NAME job`. */
async function call(method: string, name: string, address: string, signal?: AbortSignal): Promise<boolean> {
  if (method.startsWith('v3/')) {
    const options = {
      method: 'POST',
      body: JSON.stringify({ name: btoa(name), lease }),
      signal: signal ?? null,
    }
    return (await fetch(`http://${address}/${method}`, options).catch(() => undefined))?.ok === true
  }
  using grpc = new LocksClient([address])
  const request = {
    name: method === 'Lock' ? name : Buffer.from(name),
    id: `${name} job`,
    lock: name,
    lease,
    rememberMs: 86_400_000,
  }
  return (await grpc.call(method, request, signal)).error === undefined
}

type Submission = Parameters<Router['submit']>

/** Passes the nodes' requests to `handle`, with a function that submits one. */
function intercept(
  t: TestContext,
  handle: (submit: Router['submit'], ...args: Submission) => void,
): Disposable {
  // oxlint-disable-next-line typescript/unbound-method -- the mock supplies `this`
  const { submit } = Router.prototype
  const { mock } = t.mock.method(Router.prototype, 'submit', function (this: Router, ...args: Submission) {
    handle(submit.bind(this), ...args)
  })
  return { [Symbol.dispose]: () => mock.restore() }
}

/** The types of a transaction's steps; none for other requests. */
function stepsOf(body: unknown): string[] {
  const { operation } = body as Partial<Command>
  return operation?.type === 'transaction' ? operation.then.map(({ type }) => type) : []
}

/**
 * Cancels a call while it awaits the result of its nth request. Resolves to undefined if it needs fewer, and otherwise
 * to that request's steps, once the call has the result.
 */
async function cancelAt(
  t: TestContext,
  nth: number,
  method: string,
  name: string,
): Promise<string[] | undefined> {
  const canceler = new AbortController()
  let own: BlockingCaller | undefined
  let canceled: Promise<string[]> | undefined
  let count = 0
  using _requests = intercept(t, (submit, kind, body, caller, responder, ...rest) => {
    if (caller instanceof BlockingCaller && !caller.cancelled) own ??= caller
    if (caller !== own || ++count !== nth) return submit(kind, body, caller, responder, ...rest)
    submit(kind, body, caller, {
      ...responder,
      succeeded(...result) {
        canceler.abort()
        canceled = until('the cancellation', () => caller.cancelled).then(() => {
          responder.succeeded(...result)
          return stepsOf(body)
        })
      },
    })
  })
  const isGranted = await call(method, name, home, canceler.signal)
  assert.equal(isGranted, canceled === undefined)
  return await canceled
}

/** Queues a call behind a holder, and resets its connection. Resolves to a function that ends its grace period. */
async function disconnect(t: TestContext, method: string, name: string): Promise<() => void> {
  const { mock } = t.mock.method(GracePeriods.prototype, 'start')
  const sockets: Socket[] = []
  const proxy = createServer((near) => {
    const far = connect(Number(home.split(':')[1]), '127.0.0.1')
    for (const socket of [near, far]) sockets.push(socket.on('error', () => {}))
    near.pipe(far).pipe(near)
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  const waiting = call(method, name, `127.0.0.1:${(proxy.address() as AddressInfo).port}`)
  await queued(client, name, 2).finally(() => proxy.close())
  for (const socket of sockets) socket.resetAndDestroy()
  assert.equal(await waiting, false)
  await until('the grace period', () => mock.callCount() > 0)
  return () => mock.calls.forEach(({ arguments: [, , withdraw] }) => withdraw())
}

async function assertLeft(name: string, others = 0): Promise<void> {
  await queued(client, name, others)
  await queued(client, `${name} job`, 0)
}

for (const method of METHODS) {
  describe(`a call of ${method}`, () => {
    for (const state of ['free', 'held']) {
      it(`leaves a ${state} lock if it is canceled at any step`, async (t) => {
        for (let nth = 1; ; nth++) {
          const name = `${method} ${state} ${nth}`
          const holder = state === 'held' ? await client.lock(name) : undefined
          const canceling = cancelAt(t, nth, method, name)
          let isOver = false
          void canceling.finally(() => (isOver = true))
          await until('its wait', async () => isOver || (await tokensIn(client, name)).length === 2)
          await holder?.release()
          const steps = await canceling
          if (steps === undefined) return assert.ok(nth > 2)
          // Once a job's start is written, a retry may be running it.
          const hasStarted = steps.filter((type) => type === 'put').length > 1
          if (hasStarted) assert.ok(await call(method, name, home))
          else await assertLeft(name)
        }
      })
    }

    it('never releases the lock of an earlier call, at whichever step it is canceled', async (t) => {
      for (let nth = 1; ; nth++) {
        const name = `${method} again ${nth}`
        assert.ok(await call(method, name, cluster.addresses[1]!))
        const tokens = await tokensIn(client, name)
        const steps = await cancelAt(t, nth, method, name)
        assert.ok(await call(method, name, home))
        assert.deepEqual(await tokensIn(client, name), tokens)
        if (steps === undefined) return
      }
    })

    it('leaves without a grace period if its wait is canceled, even if the first deletes fail', async (t) => {
      const name = `${method} outage`
      const { mock } = t.mock.method(GracePeriods.prototype, 'start')
      await client.lock(name)
      let failures = method === 'StartJob' ? 4 : 2
      using _requests = intercept(t, (submit, kind, body, caller, responder, ...rest) => {
        if (stepsOf(body)[0] === 'delete' && failures-- > 0)
          responder.failed(refusal('UNAVAILABLE', 'no leader'), 0)
        else submit(kind, body, caller, responder, ...rest)
      })
      const canceler = new AbortController()
      void call(method, name, home, canceler.signal)
      await queued(client, name, 2)
      canceler.abort()
      await assertLeft(name, 1)
      assert.equal(mock.callCount(), 0)
    })

    it('keeps its place for a retry at another node if its connection breaks', async (t) => {
      const name = `${method} moved`
      const holder = await client.lock(name)
      const endGracePeriod = await disconnect(t, method, name)
      const [, token] = await tokensIn(client, name)
      await holder.release()
      assert.ok(await call(method, name, cluster.addresses[1]!))
      endGracePeriod()
      assert.ok(await call(method, name, home))
      assert.deepEqual(await tokensIn(client, name), [token])
    })

    it('can still leave after it has reconnected to the same node', async (t) => {
      const name = `${method} back`
      await client.lock(name)
      await disconnect(t, method, name)
      const { mock } = t.mock.method(GracePeriods.prototype, 'reclaim')
      const canceler = new AbortController()
      void call(method, name, home, canceler.signal)
      await until('the retry', () => mock.calls.some(({ result }) => result))
      canceler.abort()
      await assertLeft(name, 1)
    })
  })
}

it('a grace period ends by itself, but not for a caller that has come back', async (t) => {
  const holder = await client.lock('returned')
  await disconnect(t, 'Lock', 'returned')
  await holder.release()
  assert.ok(await call('Lock', 'returned', home))
  for (const method of METHODS) {
    await client.lock(`${method} gone`)
    await disconnect(t, method, `${method} gone`)
  }
  for (const method of METHODS) await assertLeft(`${method} gone`, 1)
  assert.equal((await tokensIn(client, 'returned')).length, 1)
})
