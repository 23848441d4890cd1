import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { SlowLog } from '../../src/telemetry/slow-log.ts'
import { Store } from '../../src/replica/store.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import { RequestObserver } from '../../src/telemetry/observer.ts'
import type { Router } from '../../src/requests/router.ts'
import { LIMITS, routerOf } from '../requests/support/router.ts'
import { DriverFixture } from '../replica/support/driven.ts'

const THREE = ['n1', 'n2', 'n3']

const IGNORED_RESPONSE = { succeeded() {}, failed() {} }
const key = Buffer.from('k')

function routerAt({ clock, diagnosis, driver, slowLog }: DriverFixture): Router {
  const observer = new RequestObserver({ id: 'n1', clock, log: slowLog, diagnosis })
  return routerOf({ store: new Store(driver, LIMITS), observer, clock })
}

function put(node: DriverFixture): void {
  const operation = { type: 'put', key, value: key } as const
  routerAt(node).submit(
    KV_METHODS.Put,
    { session: 0, sequence: 0, firstUnacked: 0, operation },
    {},
    IGNORED_RESPONSE,
  )
}

async function wait({ clock }: DriverFixture, ms: number): Promise<void> {
  await clock.settle()
  await clock.advance(ms)
}

describe('driver diagnostics', () => {
  it('log quick puts only at the debug level', async () => {
    const node = await DriverFixture.leading()
    put(node)
    await wait(node, 500)
    assert.equal(node.lines.length, 0)
    node.logger.level = 'debug'
    put(node)
    put(node)
    await node.clock.settle()
    assert.deepEqual(
      node.lines.map(({ msg }) => msg),
      ['synced the log', 'handled a request', 'handled a request'],
    )
  })

  it('report a slow disk', async () => {
    const node = await DriverFixture.leading()
    node.log.held = true
    put(node)
    await wait(node, 40)
    node.log.release()
    await node.clock.settle()
    const [disk, request] = node.lines
    assert.deepEqual(disk, {
      level: 40,
      slow: 'disk write',
      ms: 40,
      msg: 'slow disk write: waited for the disk to sync the log',
    })
    assert.equal(request!.msg, 'slow request: waited for a majority to store the write')
    assert.deepEqual(request!.stagesMs, { queue: 0, commit: 40, apply: 0 })
  })

  it('name a slow follower', async () => {
    const node = await DriverFixture.leading(THREE)
    put(node)
    await wait(node, 40)
    await node.agree()
    const [round, request] = node.lines
    assert.deepEqual([round!.slow, round!.peer, round!.ms], ['round', 'n2', 40])
    assert.deepEqual(request!.disksMs, { n1: 0, n2: 40 })
  })

  it('do not call a follower slow for the time that it was down', async () => {
    const node = await DriverFixture.leading(THREE)
    put(node)
    await wait(node, 40)
    for (const listener of node.events.peerConnected.listeners) listener()
    await node.agree()
    assert.deepEqual(
      node.lines.map(({ slow }) => slow),
      ['request'],
    )
  })

  it('do not call a follower slow for the time that the leader was paused', async () => {
    const node = await DriverFixture.leading(THREE)
    put(node)
    await wait(node, 40)
    for (const listener of node.events.ticked.listeners) listener(40)
    await node.agree()
    assert.deepEqual(
      node.lines.map(({ slow }) => slow),
      ['pause', 'request'],
    )
  })

  it('report a read that waits for confirmation', async () => {
    const node = await DriverFixture.leading(THREE)
    routerAt(node).submit(
      KV_METHODS.Get,
      { keys: [key], consistency: 'linearizable', revision: 0 },
      {},
      IGNORED_RESPONSE,
    )
    await wait(node, 40)
    const { term, readContext } = node.takeSent().findLast((sent) => sent.type === 'heartbeat')!
    await node.receive({ type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext })
    assert.deepEqual(node.lines[0]!.stagesMs, { confirm: 40, read: 0 })
  })

  it('report a slow failure', async () => {
    const node = await DriverFixture.leading(THREE)
    put(node)
    await wait(node, 40)
    await node.depose()
    assert.deepEqual([node.lines[0]!.ms, typeof node.lines[0]!.error], [40, 'string'])
  })

  it('distinguish a busy process from one that was not scheduled', async () => {
    const node = await DriverFixture.leading()
    for (const cpuMs of [2000, 0]) {
      node.cpuMs += cpuMs
      node.clock.pass(2000)
      await node.clock.settle()
    }
    assert.deepEqual(
      node.lines.map(({ msg }) => msg),
      [
        'long pause: waited for CPU-bound work or garbage collection',
        'long pause: waited for the OS to schedule this process',
      ],
    )
  })

  it('log one line of each kind per second, and count the rest', async () => {
    const node = await DriverFixture.leading()
    const synced = (): void => node.events.synced.listeners.forEach((listener) => listener(50))
    for (let i = 0; i < 100; i++) synced()
    await wait(node, 1000)
    synced()
    assert.deepEqual(
      node.lines.map(({ suppressed }) => suppressed),
      [undefined, 99],
    )
    assert.equal(new SlowLog(node.logger, node.clock, 0).thresholdMs, Infinity)
  })
})
