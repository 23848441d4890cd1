import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { describe, it } from 'node:test'
import { FaultsError, NO_LINK_FAULTS, Relay, type LinkFaults } from '../../src/tools/chaos/index.ts'
import { listenForFaults } from '../../src/tools/chaos/relay/control.ts'
import { Link } from '../../src/tools/chaos/relay/relay.ts'
import { linkState } from '../../src/tools/chaos/relay/link-faults.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'

/** One end of a connection, and the data it has received. */
class End {
  readonly socket: Socket
  text = ''

  constructor(socket: Socket) {
    this.socket = socket
    socket.on('error', () => {})
    socket.on('data', (chunk: Buffer) => {
      this.text += chunk.toString()
    })
  }

  /** Resolves when exactly this text has arrived. */
  async has(text: string): Promise<void> {
    while (this.text !== text) {
      assert.ok(text.startsWith(this.text), `${this.text} instead of ${text}`)
      await once(this.socket, 'data')
    }
  }
}

interface Lab {
  readonly relay: Relay
  readonly clock: ManualClock
  /** Dials `n2` as `n1`. Resolves to both ends; the far end is available once it connects. */
  readonly dial: () => Promise<{ near: End; far: Promise<End> }>
}

async function withRelay(test: (lab: Lab) => Promise<void>, random = 0): Promise<void> {
  const server = createServer()
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const accepted: Socket[] = []
  const waiting: ((end: End) => void)[] = []
  server.on('connection', (socket) => {
    accepted.push(socket)
    waiting.shift()?.(new End(socket))
  })
  const clock = new ManualClock({ realTurns: true })
  const nodes = new Map([
    ['n1', 1],
    ['n2', (server.address() as AddressInfo).port],
  ])
  const relay = await Relay.listen({ nodes, clock, random: () => random })
  const dialled: Socket[] = []
  try {
    await test({
      relay,
      clock,
      async dial() {
        const far = new Promise<End>((resolve) => waiting.push(resolve))
        const socket = connect(Number(relay.address('n1', 'n2').split(':')[1]), '127.0.0.1')
        dialled.push(socket)
        await once(socket, 'connect')
        return { near: new End(socket), far }
      },
    })
  } finally {
    for (const socket of [...dialled, ...accepted]) socket.destroy()
    await relay.close()
    server.close()
  }
}

/** Gives earlier writes time to arrive, by waiting for a later write on another connection. */
async function arrived({ dial }: Lab): Promise<void> {
  for (let round = 0; round < 3; round++) {
    const { near, far } = await dial()
    near.socket.write('?')
    await (await far).has('?')
    near.socket.destroy()
  }
}

const cut = (...cuts: [string, string][]): LinkFaults => ({ cuts, slow: {} })

describe('the relay', () => {
  it('forwards data in both directions, and the end of the stream', () =>
    withRelay(async ({ dial }) => {
      const { near, far } = await dial()
      near.socket.write('ping')
      await (await far).has('ping')
      ;(await far).socket.write('pong')
      await near.has('pong')
      near.socket.end('!')
      await (await far).has('ping!')
      if (!(await far).socket.readableEnded) await once((await far).socket, 'end')
    }))

  it('blocks one direction but not the other, and delivers everything in order after healing', () =>
    withRelay(async ({ relay, dial }) => {
      const { near, far } = await dial()
      near.socket.write('a')
      await (await far).has('a')
      relay.setFaults(cut(['n1', 'n2']))
      near.socket.write('b')
      ;(await far).socket.write('1')
      await near.has('1')
      ;(await far).socket.write('2')
      await near.has('12')
      assert.equal((await far).text, 'a')
      relay.setFaults(NO_LINK_FAULTS)
      near.socket.write('c')
      await (await far).has('abc')
    }))

  it('blocks only responses when that direction is cut', () =>
    withRelay(async ({ relay, dial }) => {
      const { near, far } = await dial()
      near.socket.write('a')
      await (await far).has('a')
      relay.setFaults(cut(['n2', 'n1']))
      ;(await far).socket.write('1')
      near.socket.write('b')
      await (await far).has('ab')
      near.socket.write('c')
      await (await far).has('abc')
      assert.equal(near.text, '')
      relay.setFaults(NO_LINK_FAULTS)
      await near.has('1')
    }))

  it('allows no connection across a cut in either direction until it heals', () =>
    withRelay(async ({ relay, dial }) => {
      for (const pair of [
        ['n1', 'n2'],
        ['n2', 'n1'],
      ] as [string, string][]) {
        relay.setFaults(cut(pair))
        const { near, far } = await dial()
        near.socket.write('x')
        let isThere = false
        void far.then(() => (isThere = true))
        await new Promise((resolve) => setImmediate(resolve))
        assert.equal(isThere, false)
        relay.setFaults(NO_LINK_FAULTS)
        await (await far).has('x')
        near.socket.destroy()
      }
    }))

  it('delays by the configured time, and preserves order', () =>
    withRelay(async (lab) => {
      const { relay, clock, dial } = lab
      const { near, far } = await dial()
      relay.setFaults({ cuts: [], slow: { n2: { delayMs: 50, lossRate: 0 } } })
      near.socket.write('a')
      await until('the bytes to wait', () => clock.timerCount > 0)
      clock.pass(49)
      // Data sent after healing does not overtake data in flight.
      relay.setFaults(NO_LINK_FAULTS)
      near.socket.write('b')
      await arrived(lab)
      assert.equal((await far).text, '')
      clock.pass(1)
      await (await far).has('ab')
    }))

  it('turns packet loss into delay, as TCP does', () =>
    withRelay(async ({ relay, clock, dial }) => {
      const { near, far } = await dial()
      relay.setFaults({ cuts: [], slow: { n1: { delayMs: 0, lossRate: 0.5 } } })
      near.socket.write('a')
      await until('the bytes to wait', () => clock.timerCount > 0)
      clock.pass(199)
      assert.equal((await far).text, '')
      clock.pass(1)
      await (await far).has('a')
    }))

  it('closes a connection whose destination is unreachable', async () => {
    const relay = await Relay.listen({
      nodes: new Map([
        ['n1', 1],
        ['n2', 1],
      ]),
    })
    try {
      const socket = connect(Number(relay.address('n1', 'n2').split(':')[1]), '127.0.0.1')
      socket.on('error', () => {})
      await new Promise((resolve) => socket.once('close', resolve))
    } finally {
      await relay.close()
    }
  })

  it('combines the effects of two slow ends', () => {
    const slow = { n1: { delayMs: 10, lossRate: 0.5 }, n2: { delayMs: 5, lossRate: 0.5 } }
    const faults: LinkFaults = { cuts: [['n1', 'n2']], slow }
    const mbitPerSecond = Infinity
    assert.deepEqual(linkState(faults, 'n1', 'n2'), { cut: true, delayMs: 15, lossRate: 0.75, mbitPerSecond })
    assert.deepEqual(linkState(faults, 'n3', 'n1'), { cut: false, delayMs: 10, lossRate: 0.5, mbitPerSecond })
  })

  it('uses the lower bandwidth of the two ends', () => {
    const end = { delayMs: 0, lossRate: 0 }
    const slow = { n1: { ...end, mbitPerSecond: 10 }, n2: { ...end, mbitPerSecond: 2 }, n3: end }
    assert.equal(linkState({ cuts: [], slow }, 'n1', 'n2').mbitPerSecond, 2)
    assert.equal(linkState({ cuts: [], slow }, 'n1', 'n3').mbitPerSecond, 10)
  })

  it('passes what the bandwidth allows, and delays the rest', () =>
    withRelay(async ({ relay, clock, dial }) => {
      const { near, far } = await dial()
      // 1000 bytes per millisecond.
      relay.setFaults({ cuts: [], slow: { n1: { delayMs: 0, lossRate: 0, mbitPerSecond: 8 } } })
      const text = 'x'.repeat(10_000)
      near.socket.write(text)
      await until('the bytes to wait', () => clock.timerCount > 0)
      assert.equal((await far).text, '')
      clock.pass(5)
      while ((await far).text === '') await once((await far).socket, 'data')
      assert.ok((await far).text.length <= 5000, `${(await far).text.length}`)
      clock.pass(5)
      await (await far).has(text)
    }))
})

describe('a one-way link between two nodes', () => {
  it('is shared round-robin by its connections, and buffers no more than its queue size', () => {
    const clock = new ManualClock({ realTurns: true })
    const line = new Link(clock, () => 8) // 1000 bytes per millisecond
    const sender = (left: number) => {
      const passed: number[] = []
      return {
        passed,
        send(mostBytes: number, passedAt: (bytes: number) => number): boolean {
          const bytes = Math.min(left, mostBytes)
          if (bytes === 0) return false
          left -= bytes
          passed.push(passedAt(bytes))
          return true
        },
      }
    }
    const [long, short] = [sender(10_000_000), sender(14_600)]
    line.request(long)
    assert.ok(
      Math.abs(long.passed.at(-1)! - 200) < 2,
      'the queue holds 200 ms, and the rest waits at its sender',
    )
    line.request(short)
    assert.equal(short.passed.length, 0)
    clock.pass(30)
    assert.equal(short.passed.length, 10)
    assert.ok(short.passed.at(-1)! < 235, 'ten packets, each after one of the other connection')
  })
})

describe("the relay's control interface", () => {
  it('accepts faults and starts from another process, and rejects invalid requests', async () => {
    const relay = await Relay.listen({
      nodes: new Map([
        ['n1', 1],
        ['n2', 1],
      ]),
    })
    const started: string[] = []
    const control = await listenForFaults(relay, (id) => {
      if (id !== 'n1') throw new FaultsError(`there is no node ${id}`)
      started.push(id)
    })
    const ask = async (method: string, path: string, body?: unknown) => {
      const init = body === undefined ? { method } : { method, body: JSON.stringify(body) }
      const response = await fetch(`http://${control.address}${path}`, init)
      return [response.status, await response.json()] as const
    }
    try {
      const faults = { cuts: [['n1', 'n2']], slow: { n2: { delayMs: 5, lossRate: 0 } } }
      assert.deepEqual(await ask('PUT', '/faults', faults), [200, faults])
      assert.deepEqual(relay.faults, faults)
      assert.deepEqual(await ask('GET', '/faults'), [200, faults])
      const bad = [
        { cuts: [['n1', 'n9']] },
        { cuts: 1 },
        { slow: { n9: {} } },
        { slow: { n1: { delayMs: -1 } } },
      ]
      for (const body of bad) assert.equal((await ask('PUT', '/faults', body))[0], 400, JSON.stringify(body))
      assert.deepEqual(relay.faults, faults)
      assert.equal((await ask('POST', '/faults', NO_LINK_FAULTS))[0], 404)
      assert.equal((await ask('PUT', '/nodes/n1/start', {}))[0], 200)
      assert.equal((await ask('PUT', '/nodes/n7/start', {}))[0], 400)
      assert.deepEqual(started, ['n1'])
    } finally {
      await control[Symbol.asyncDispose]()
      await relay.close()
    }
  })
})
