import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { SlowLog } from '../../src/replica/diagnosis/slow-log.ts'
import { Driven, RecordedRead, RecordedWrite } from './support/driven.ts'

const THREE = ['n1', 'n2', 'n3']

/** Returns true if the put is timed. */
function put({ diagnosis, driver }: Driven): boolean {
  const write = new RecordedWrite('k')
  const reply = diagnosis.requests.follow('Put', 'write', write, undefined)
  driver.write({ id: write.id, kind: write.kind, data: write.data, reply })
  return reply !== write
}

async function wait({ clock }: Driven, ms: number): Promise<void> {
  await clock.settle()
  await clock.advance(ms)
}

describe('the diagnosis of a driver', () => {
  it('times only the first put of a batch, and logs quick ones only at the debug level', async () => {
    const node = await Driven.leading()
    assert.deepEqual([put(node), put(node)], [true, false])
    await wait(node, 500)
    assert.equal(node.lines.length, 0)
    node.logger.level = 'debug'
    put(node)
    await node.clock.settle()
    assert.deepEqual(
      node.lines.map(({ msg }) => msg),
      ['synced the log', 'answered a request'],
    )
  })

  it('tells of a slow disk', async () => {
    const node = await Driven.leading()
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
    assert.equal(request!.msg, 'slow request: waited for the disks of a majority')
    assert.deepEqual(request!.stagesMs, { queue: 0, commit: 40, apply: 0 })
  })

  it('names a slow follower', async () => {
    const node = await Driven.leading(THREE)
    put(node)
    await wait(node, 40)
    await node.agree()
    const [round, request] = node.lines
    assert.deepEqual([round!.slow, round!.peer, round!.ms], ['round', 'n2', 40])
    assert.deepEqual(request!.disksMs, { n1: 0, n2: 40 })
  })

  it('tells of a read that waits for its confirmation', async () => {
    const node = await Driven.leading(THREE)
    const read = new RecordedRead('k')
    const reply = node.diagnosis.requests.follow('Get', 'read', read, undefined)
    node.driver.read({ id: read.id, keys: read.keys, revision: 0, reply })
    await wait(node, 40)
    const { term, readContext } = node.takeSent().findLast((sent) => sent.type === 'heartbeat')!
    await node.receive({ type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext })
    assert.deepEqual(node.lines[0]!.stagesMs, { confirm: 40, read: 0 })
  })

  it('tells of a slow failure, and forgets requests that were refused', async () => {
    const node = await Driven.leading(THREE)
    put(node)
    await wait(node, 40)
    await node.depose()
    assert.deepEqual([node.lines[0]!.ms, typeof node.lines[0]!.error], [40, 'string'])
    assert.deepEqual([put(node), put(node)], [true, true])
  })

  it('tells a busy process from one that did not run', async () => {
    const node = await Driven.leading()
    for (const cpuMs of [2000, 0]) {
      node.cpuMs += cpuMs
      node.clock.pass(2000)
      await node.clock.settle()
    }
    assert.deepEqual(
      node.lines.map(({ msg }) => msg),
      [
        'long pause: waited for its own work or garbage collection',
        'long pause: waited for the machine to run this process',
      ],
    )
  })

  it('logs one line of a kind a second, and counts the rest', async () => {
    const node = await Driven.leading()
    for (let i = 0; i < 100; i++) node.diagnosis.logWritten(50)
    await wait(node, 1000)
    node.diagnosis.logWritten(50)
    assert.deepEqual(
      node.lines.map(({ suppressed }) => suppressed),
      [undefined, 99],
    )
    assert.equal(new SlowLog(node.logger, node.clock, 0).limitMs, Infinity)
  })
})
