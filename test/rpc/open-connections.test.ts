import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type ClientHttp2Session } from 'node:http2'
import { connect as connectSocket, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import {
  OpenConnections,
  type ConnectionRules,
  type AcceptedConnection,
} from '../../src/rpc/open-connections.ts'
import type { Server } from '../../src/rpc/server.ts'
import { rulesForClients } from '../../src/server/ports.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { testServer } from './support.ts'

/** Records connections as they open, become established and close. */
class RecordingConnections extends OpenConnections {
  readonly addedConnections: AcceptedConnection[] = []
  readonly closedConnections: AcceptedConnection[] = []
  establishedCount = 0
  changed = (): void => {}

  override add(guest: AcceptedConnection): void {
    this.addedConnections.push(guest)
    super.add(guest)
    this.changed()
  }

  override established(guest: AcceptedConnection): void {
    this.establishedCount++
    super.established(guest)
    this.changed()
  }

  override closed(guest: AcceptedConnection): void {
    this.closedConnections.push(guest)
    super.closed(guest)
    this.changed()
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => (this.changed = resolve))
  }
}

describe('the connections to a port', () => {
  let server: Server
  let port: number
  let connections: RecordingConnections
  let clock: ManualClock
  let logged: unknown[]
  const open: (Socket | ClientHttp2Session)[] = []

  beforeEach(() => {
    clock = new ManualClock()
    logged = []
  })
  afterEach(() => {
    for (const each of open.splice(0)) each.destroy()
    server.destroy()
  })

  async function limited(rules: Partial<ConnectionRules>): Promise<RecordingConnections> {
    const logger = { warn: (what: unknown) => void logged.push(what) }
    connections = new RecordingConnections({ max: 1, spare: 1, refusal: 'full', ...rules }, { clock, logger })
    server = testServer({ connections })
    port = await server.listen('127.0.0.1', 0)
    return connections
  }

  /** Connects and sends nothing. Resolves once the connection is accepted. */
  async function silent(): Promise<Socket> {
    const before = connections.addedConnections.length
    const socket = connectSocket(port, '127.0.0.1').resume()
    open.push(socket)
    await connections.until(() => connections.addedConnections.length > before)
    return socket
  }

  /** Connects a client. Resolves once the server has received data from it. */
  async function client() {
    const before = connections.establishedCount
    const near = connect(`http://127.0.0.1:${port}`)
    const farewell: string[] = []
    near.on('error', () => {}).on('goaway', (_code, _last, words?: Buffer) => farewell.push(String(words)))
    open.push(near)
    const closed = new Promise((resolve) => near.once('close', resolve))
    await connections.until(() => connections.establishedCount > before)
    return { near, far: connections.addedConnections.at(-1)!, farewell, closed }
  }

  it("are kept up to the limit; an extra client's calls fail with the reason, and it can retry later", async () => {
    await limited({})
    const [first, second] = [await client(), await client()]
    assert.equal(connections.refusalOf(first.far), undefined)
    assert.deepEqual(connections.refusalOf(second.far)?.details, 'full')
    await second.closed
    first.near.close()
    await connections.until(() => connections.closedConnections.includes(first.far))
    assert.equal(connections.refusalOf((await client()).far), undefined)
  })

  it('are closed immediately, with a message, when there is no room left', async () => {
    await limited({ max: 1, spare: 1 })
    const [first, second, third] = [await client(), await client(), await client()]
    await second.closed
    assert.deepEqual([first.farewell, second.farewell, third.farewell], [[], ['full'], []])
  })

  it('give way to others if silent, and are closed after ten seconds', async () => {
    await limited({ max: 2, spare: 1 })
    const [oldest, ...others] = [await silent(), await silent(), await silent()]
    const { far } = await client()
    await once(oldest, 'close')
    assert.equal(connections.refusalOf(far), undefined)
    await clock.advance(9999)
    assert.deepEqual(
      others.map((socket) => socket.destroyed),
      [false, false],
    )
    const closed = Promise.all(others.map((socket) => once(socket, 'close')))
    await clock.advance(1)
    await closed
    assert.equal(connections.closedConnections.includes(far), false)
  })

  it('are kept if they are always allowed, however many others connect', async () => {
    const peers = new Set<AcceptedConnection>()
    await limited({ max: 0, spare: 2, alwaysAdmitted: (guest) => peers.has(guest) })
    const peer = await client()
    peers.add(peer.far)
    const strangers = [await client(), await client(), await client()]
    await strangers[0]!.closed
    await clock.advance(10_000)
    await Promise.all(strangers.map(({ closed }) => closed))
    assert.equal(connections.closedConnections.includes(peer.far), false)
  })

  it('are refused with one log line per minute, and survive running out of file descriptors', async () => {
    await limited({ max: 1, spare: 1 })
    const { far } = await client()
    for (let i = 0; i < 5; i++) connections.exhausted('accept EMFILE')
    assert.deepEqual(logged, [{ connections: 1, refused: 1 }])
    await clock.advance(60_000)
    assert.deepEqual(logged.slice(1), [{ connections: 1, refused: 4 }])
    await clock.advance(120_000)
    assert.equal(logged.length, 2)
    assert.equal(connections.closedConnections.includes(far), false)
  })

  it('leave enough of the open file limit for the node itself', () => {
    const room = (openFiles: number, peers: number, wanted = 10_000) => {
      const { max, spare } = rulesForClients(wanted, openFiles, peers)
      return [max, spare]
    }
    assert.deepEqual(room(200, 2), [57, 7])
    assert.deepEqual(room(1024, 4), [636, 71])
    assert.deepEqual(room(Infinity, 2), [10_000, 256])
    assert.deepEqual(room(20_000, 2, 5), [5, 256])
    assert.deepEqual(room(50, 2), [1, 1])
  })
})
