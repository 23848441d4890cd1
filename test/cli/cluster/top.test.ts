import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import type { ClusterStatus, NodeStatus } from '../../../src/client/admin/status.ts'
import { fakeWorld } from '../support/fake-context.ts'

const activity = {
  ...{ ageMs: 0, readsPerSecond: 1200, writesPerSecond: 30, failuresPerSecond: 0, millicores: 250 },
  ...{ requestP50Micros: 800, requestP99Micros: 4321, syncP99Micros: 0, memoryBytes: 2 ** 27 },
}
const serving = { reachable: true, health: 'serving', disk: null, lastApplied: 9, revision: 7 }
const nodes: Partial<NodeStatus>[] = [
  { ...serving, id: 'n1', role: 'leader', activity },
  { ...serving, id: 'old', clientAddress: 'old:1', role: 'follower', lag: 2 },
  { id: 'n3', reachable: false, health: 'unreachable: \u001b[2J', disk: null },
]
const status = { leader: 'n1', term: 4, nodes } as ClusterStatus
const methods = { status: () => Promise.resolve(status) }

describe('balsa top', () => {
  it('prints a row for each node, with dashes for unreported values', async () => {
    const world = fakeWorld({ methods })
    assert.equal(await world.run('top', '--once'), 0)
    const text = world.stdout.text.replace(/ +/g, ' ')
    assert.match(text, /^n1 leader serving - 1,200 30 4.3 ms 25 % 128 MiB - - 0 - 9 7$/m)
    assert.match(text, /^old follower serving 2( -){9} 9 7$/m)
  })

  it('exits with 3 if a single poll finds no leader', async () => {
    const world = fakeWorld({ methods: { status: () => Promise.resolve({ ...status, leader: null }) } })
    assert.equal(await world.run('top', '--once'), 3)
  })

  it('continues with the other members when its endpoint dies', async () => {
    const nobody = { ...status, nodes: status.nodes.slice(2) }
    const answer = (): ClusterStatus => (world.stdout.text === '' || world.open > 1 ? status : nobody)
    const world = fakeWorld({ methods: { status: () => Promise.resolve(answer()) } })
    const exitCode = world.run('top', '--json')
    await world.stdout.waitFor(/\n.*\n/)
    world.signals.emit('SIGINT')
    assert.equal(await exitCode, 0)
    assert.equal(world.stdout.text.split('\n')[1], JSON.stringify(status))
    assert.deepEqual([world.connections[1]?.endpoints, world.open], [['old:1'], 0])
  })

  for (const end of ['q', '\u0003', 'SIGTERM'])
    it(`escapes text from nodes, and restores the terminal after ${JSON.stringify(end)}`, async () => {
      const modes: boolean[] = []
      const stdin = Object.assign(new PassThrough(), {
        isTTY: true,
        setRawMode: (raw: boolean) => modes.push(raw),
      })
      const world = fakeWorld({ methods, stdin })
      world.stdout.isTTY = true
      const exitCode = world.run('top')
      await world.stdout.waitFor(/reads\/s +1,200 +1,200 +█/)
      if (end === 'SIGTERM') world.signals.emit(end)
      else stdin.write(end)
      assert.equal(await exitCode, 0)
      assert.deepEqual(modes, [true, false])
      assert.ok(world.stdout.text.endsWith('\u001b[?1049l'))
      assert.ok(!world.stdout.text.includes('\u001b[2J'))
    })
})
