import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { Relay } from '../../src/tools/chaos/index.ts'
import { resetSocket } from '../../src/workarounds/reset-socket.ts'
import type { NodeProcess } from './node.ts'
import { dropPackets } from './packet-loss.ts'

const HOST = '127.0.0.1'

/** Applies to both directions by default. */
export interface LinkCondition {
  readonly roundTripMs?: number
  /** Holds everything back, without closing connections. */
  readonly isCut?: boolean
  /** Limits a cut to what the link's first node sends or receives. */
  readonly only?: 'sent' | 'received'
  readonly mbitPerSecond?: number
}

/**
 * The links between local nodes of Balsa or etcd, each with its own condition. The traffic passes through this process,
 * so it suits light loads. Linux only.
 *
 * etcd requires all members to know a peer by the same address. Each node therefore has one entrance, which finds the
 * process that is calling, and passes the connection to the relay of that pair.
 */
export class Network implements AsyncDisposable {
  readonly #nodes: readonly NodeProcess[]
  readonly #entrances = new Map<NodeProcess, Server>()
  readonly #relays = new Map<string, Relay>()

  private constructor(nodes: readonly NodeProcess[]) {
    this.#nodes = nodes
  }

  static async create(nodes: readonly NodeProcess[]): Promise<Network> {
    const network = new Network(nodes)
    for (const [i, node] of nodes.entries()) {
      for (const other of nodes.slice(0, i)) {
        const ports = new Map([node, other].map(({ id, peerAddress }) => [id, portOf(peerAddress)]))
        network.#relays.set(pairOf(node, other), await Relay.listen({ nodes: ports }))
      }
      const entrance = createServer({ noDelay: true }, (socket) => network.#accept(socket, node))
      await once(entrance.listen(0, HOST), 'listening')
      network.#entrances.set(node, entrance)
    }
    return network
  }

  /** The address at which the other nodes reach this one. */
  peerAddress(node: NodeProcess): string {
    return `${HOST}:${(this.#entrances.get(node)!.address() as AddressInfo).port}`
  }

  /** For Balsa, whose nodes may each know a peer by another address. It saves the search for the caller. */
  linkAddress(from: NodeProcess, to: NodeProcess): string {
    return from === to ? this.peerAddress(to) : `${HOST}:${this.#portBetween(from, to)}`
  }

  /** Replaces the condition of one link. */
  setLink(a: NodeProcess, b: NodeProcess, condition: LinkCondition): void {
    const { roundTripMs = 0, isCut = false, only, mbitPerSecond = Infinity } = condition
    const both = { sent: [a.id, b.id], received: [b.id, a.id] } as const
    const directions = only === undefined ? Object.values(both) : [both[only]]
    this.#relays.get(pairOf(a, b))!.setFaults({
      cuts: isCut ? directions : [],
      slow: { [a.id]: { delayMs: roundTripMs / 2, lossRate: 0, mbitPerSecond } },
    })
  }

  setLinksOf(node: NodeProcess, condition: LinkCondition): void {
    for (const other of this.#nodes) if (other !== node) this.setLink(node, other, condition)
  }

  /**
   * Drops packets between a node and its peers until the result is disposed of. The relay ends each TCP connection, so
   * a retransmission does not take the link's added round trip.
   */
  dropPacketsOf(node: NodeProcess, rate: number, peers = this.#nodes): Promise<AsyncDisposable> {
    const ports = peers
      .filter((other) => other !== node)
      .flatMap((other) => [this.#portBetween(node, other), this.#portBetween(other, node)])
    return dropPackets(ports, rate)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const entrance of this.#entrances.values()) entrance.close()
    await Promise.all([...this.#relays.values()].map((relay) => relay.close()))
  }

  #portBetween(from: NodeProcess, to: NodeProcess): number {
    return portOf(from === to ? to.peerAddress : this.#relays.get(pairOf(from, to))!.address(from.id, to.id))
  }

  #accept(socket: Socket, to: NodeProcess): void {
    socket.on('error', () => {})
    if (!to.isRunning) return void socket.resetAndDestroy()
    socket.once('data', (head: Buffer) => this.#route(socket, head, to))
  }

  #route(socket: Socket, head: Buffer, to: NodeProcess): void {
    // The network may have closed since the connection was accepted.
    if (!this.#entrances.get(to)!.listening) return void socket.destroy()
    // Asking the kernel takes milliseconds, and etcd opens many connections during a fault. Most of those name the caller.
    const named = /^X-PeerURLs: http:\/\/(\S+)\r/im.exec(head.toString('latin1'))?.[1]
    const from = this.#nodes.find((node) => this.peerAddress(node) === named) ?? callerOf(socket, this.#nodes)
    if (from === undefined) return void socket.destroy()
    const onward = connect({ host: HOST, port: this.#portBetween(from, to), noDelay: true })
    onward.on('error', () => resetSocket(socket))
    socket.on('close', () => onward.destroySoon())
    onward.write(head)
    socket.pipe(onward).pipe(socket)
  }
}

function pairOf(a: NodeProcess, b: NodeProcess): string {
  return [a.id, b.id].sort().join()
}

function portOf(address: string): number {
  return Number(address.split(':')[1])
}

/** Finds the node that holds the other end of a connection, unless it has closed it; see proc_net(5). */
function callerOf(socket: Socket, nodes: readonly NodeProcess[]): NodeProcess | undefined {
  const hex = (port = 0): string => port.toString(16).padStart(4, '0')
  const row = new RegExp(`:${hex(socket.remotePort)} \\w+:${hex(socket.localPort)}(?: +\\S+){6} +(\\d+)`, 'i')
  // An asynchronous read takes a turn of the event loop per page, which under load can outlast the caller's timeout.
  const inode = row.exec(readFileSync('/proc/net/tcp', 'utf8'))?.[1]
  return nodes.find(({ pid }) =>
    unlessGone(() => readdirSync(`/proc/${pid}/fd`))?.some(
      (fd) => unlessGone(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) === `socket:[${inode}]`,
    ),
  )
}

/** Processes exit and descriptors close while they are being listed. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch {
    return undefined
  }
}
