import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Server as NetServer, type Socket } from 'node:net'
import { systemClock } from '../../src/common/clock.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { dialPeers, PEER_WINDOW_BYTES, peerDialOptions, peerKeepalive } from '../../src/transport/dialing.ts'
import { StreamTransport } from '../../src/transport/stream-transport.ts'
import { MAX_MESSAGE_BYTES } from '../../src/wire/message-size.ts'
import { stack, testServer, type TestStack } from '../rpc/support.ts'
import {
  CLUSTER,
  poll,
  Recorder,
  usualPeers,
  type LabNode,
  type NodeOptions,
  type TransportLab,
} from './transport-lab.ts'

/**
 * A TCP proxy that gives a node a stable address across restarts, and lets a test cut or freeze connections to it.
 */
export class TcpProxy {
  readonly #server: NetServer = createServer((socket) => this.#relay(socket))
  readonly #sockets = new Set<Socket>()
  #frozen = false
  #cut = false
  /** The current target port, or undefined if nothing is listening. */
  target: number | undefined

  async listen(): Promise<void> {
    this.#server.listen(0, '127.0.0.1')
    await once(this.#server, 'listening')
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** The number of open connections, each counted once. */
  get connections(): number {
    return this.#sockets.size / 2
  }

  cut(): void {
    this.#cut = true
    for (const socket of this.#sockets) socket.destroy()
  }

  heal(): void {
    this.#cut = false
  }

  freeze(): void {
    this.#frozen = true
    for (const socket of this.#sockets) socket.pause()
  }

  thaw(): void {
    this.#frozen = false
    for (const socket of this.#sockets) socket.resume()
  }

  async close(): Promise<void> {
    this.cut()
    this.#server.close()
    await once(this.#server, 'close')
  }

  #relay(near: Socket): void {
    if (this.#cut || this.target === undefined) {
      near.resetAndDestroy()
      return
    }
    const far = connect(this.target, '127.0.0.1')
    this.#join(near, far)
    this.#join(far, near)
  }

  #join(from: Socket, to: Socket): void {
    this.#sockets.add(from)
    from.setNoDelay()
    from.on('data', (bytes) => {
      if (to.write(bytes)) return
      from.pause()
      to.once('drain', () => this.#frozen || from.resume())
    })
    from.on('error', () => {})
    from.on('close', () => {
      this.#sockets.delete(from)
      to.destroy()
    })
    if (this.#frozen) from.pause()
  }
}

export interface GrpcLab extends TransportLab {
  front(id: NodeId): TcpProxy
}

/** A link is considered dead after 1.5 times this. Shorter values break links on a machine that stalls. */
const ELECTION_MS = 1500

const SILENT = { info: () => {}, warn: () => {} }

/** Nodes with their own gRPC servers, each behind a proxy. */
export async function grpcLab(
  ids: readonly NodeId[] = ['n1', 'n2', 'n3'],
  stacks: Readonly<Record<NodeId, TestStack | undefined>> = {},
): Promise<GrpcLab> {
  const fronts = new Map(ids.map((id) => [id, new TcpProxy()]))
  for (const front of fronts.values()) await front.listen()
  const running = new Set<LabNode>()
  const front = (id: NodeId): TcpProxy => fronts.get(id)!
  return {
    front,
    async start(id: NodeId, options: NodeOptions = {}): Promise<LabNode> {
      const electionMs = options.electionMs ?? ELECTION_MS
      const at = options.at ?? id
      const addresses = (peers: ReadonlyMap<NodeId, NodeId>): Map<NodeId, string> =>
        new Map(
          [...peers]
            .filter(([, where]) => fronts.has(where))
            .map(([peer, where]) => [peer, front(where).address]),
        )
      const self = { id, incarnation: options.incarnation ?? 1, clientAddress: `client of ${id}` }
      const clock = options.clock ?? systemClock()
      const nodeStack = stacks[id] ?? stack
      const transport = new StreamTransport({
        self,
        dial: dialPeers({ ...peerDialOptions(self, electionMs, clock), stack: nodeStack.client }),
        clusterId: options.clusterId ?? CLUSTER,
        peers: addresses(options.peers ?? usualPeers(id)),
        electionMs,
        clock,
        logger: SILENT,
        ...(options.protocol && { protocol: options.protocol }),
        ...(options.maxUnsentBytes && { maxUnsentBytes: options.maxUnsentBytes }),
      })
      const server = testServer({
        stack: nodeStack.server,
        maxMessageBytes: MAX_MESSAGE_BYTES,
        windowBytes: PEER_WINDOW_BYTES,
        keepalive: peerKeepalive(electionMs, clock),
      })
      server.addStreamHandlers(transport.streamHandlers)
      const port = await server.listen('127.0.0.1', 0)
      front(at).target = port
      const heard = new Recorder(options)
      await transport.start(heard)
      const node = {
        id,
        transport,
        heard,
        follow: (peers: ReadonlyMap<NodeId, NodeId>) => transport.setPeers(addresses(peers)),
        async stop(): Promise<void> {
          running.delete(node)
          if (front(at).target === port) front(at).target = undefined
          await transport.close()
          server.destroy()
        },
      }
      running.add(node)
      return node
    },
    cut: (id) => front(id).cut(),
    heal: (id) => front(id).heal(),
    freeze: (id) => front(id).freeze(),
    thaw: (id) => front(id).thaw(),
    until: (what, condition) => poll(what, condition, () => new Promise((resolve) => setTimeout(resolve, 2))),
    async close(): Promise<void> {
      for (const node of running) await node.stop()
      for (const each of fronts.values()) await each.close()
    },
  }
}
