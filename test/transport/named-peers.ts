import { connect, Socket } from 'node:net'
import { systemClock } from '../../src/common/clock.ts'
import { Channel } from '../../src/rpc/channel.ts'
import { TlsAcceptor } from '../../src/rpc/tls/acceptor.ts'
import type { Credentials } from '../../src/rpc/tls/credentials.ts'
import { PeerGuard } from '../../src/server/peer-guard.ts'
import { dialPeers, peerDialOptions } from '../../src/transport/dialing.ts'
import { StreamTransport } from '../../src/transport/stream-transport.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { CLUSTER, poll, Recorder } from '../conformance/transport-lab.ts'
import { fakeHosts } from '../rpc/stacks.ts'
import { closeLater, RecordingListener, stack, testServer } from '../rpc/support.ts'
import { reservePorts } from '../support/ports.ts'

/** Longer than `until` waits, so that no test passes thanks to a timeout or a periodic retry. */
const NEVER_MS = 60_000
const INCARNATIONS = new Map(['n1', 'n2', 'n3'].map((id) => [id, 1]))

export interface NamedNode {
  readonly heard: Recorder
  /** Calls a peer over a channel. Resolves to the id of the node that responded, or to the error. */
  call(id: string): Promise<string>
  stop(): Promise<void>
}

interface NamedNodeOptions {
  readonly tls?: Credentials
  /** The source address of its connections. Default: the one that it listens on. */
  readonly source?: string
}

export function until(what: string, condition: () => boolean): Promise<void> {
  return poll(what, condition, () => new Promise((resolve) => setTimeout(resolve, 2)))
}

/** Nodes n1 to n3 at `ID.peers`, like the pods of a StatefulSet: each has its own loopback address and the same port. */
export class NamedPeers {
  /** The address of each node's name. `slow` never resolves, and a missing name does not exist. */
  readonly dns = new Map<string, string>()
  /** Every address that was dialed. */
  readonly dialed: string[] = []
  /** The reasons that any node has logged. */
  readonly warnings: string[] = []
  /** Addresses that drop packets. */
  readonly blackHoles = new Set<string>()
  readonly #listening = new Set<string>()
  #port = 0

  async start(id: string, ip: string, { tls, source = ip }: NamedNodeOptions = {}): Promise<NamedNode> {
    const clock = systemClock()
    const guard = new PeerGuard({ peerIncarnations: () => INCARNATIONS }, '', [])
    const server = testServer({
      tls: tls && new TlsAcceptor(tls, 'nodes'),
      refusalOf: (headers, connection) =>
        headers.get(':path') === exchangeMethod.path ? guard.refusalOf(headers, connection) : undefined,
    })
    // An ephemeral port that is free on one address may be in use on the next.
    this.#port ||= (await reservePorts(1))[0]!
    await server.listen(ip, this.#port)
    this.#listening.add(ip)
    const hosts = fakeHosts({
      clock,
      lookup: (name) => this.#lookUp(name),
      connect: (address, port) => this.#connect(address, port, source),
    })
    const self = { id, incarnation: 1, clientAddress: '' }
    const options = { ...peerDialOptions(self, NEVER_MS, clock, tls), hosts, stack: stack.client }
    const others = [...INCARNATIONS.keys()].filter((other) => other !== id)
    const peers = new Map(others.map((other) => [other, `${other}.peers:${this.#port}`]))
    const channels = new Map([...peers].map(([other, address]) => [other, new Channel(address, options)]))
    const transport = new StreamTransport({
      self,
      peers,
      clock,
      dial: dialPeers(options),
      clusterId: CLUSTER,
      electionMs: NEVER_MS,
      refusedBackoffMs: NEVER_MS,
      logger: { info() {}, warn: (fields) => this.warnings.push(JSON.stringify(fields)) },
    })
    server.addStreamHandlers(
      new Map(transport.streamHandlers).set(exchangeMethod.path, (stream) => {
        stream.listen(new RecordingListener())
        stream.send(Buffer.from(id))
        stream.end()
      }),
    )
    const heard = new Recorder()
    await transport.start(heard)
    const stop = async (): Promise<void> => {
      this.#listening.delete(ip)
      for (const channel of channels.values()) channel.close()
      server.destroy()
      await transport.close()
    }
    closeLater(() => void stop())
    const call = async (other: string): Promise<string> => {
      const listener = new RecordingListener()
      channels.get(other)!.stream(exchangeMethod.path, listener)
      await until(`${other} responds`, () => listener.ends.length > 0)
      const [end] = listener.ends
      return typeof end === 'object' ? end.details : listener.messages.join()
    }
    return { heard, call, stop }
  }

  async #lookUp(name: string): Promise<string[]> {
    const address = this.dns.get(name.replace('.peers', ''))
    if (address === undefined) throw Object.assign(new Error(`${name} does not exist`), { code: 'ENOTFOUND' })
    return address === 'slow' ? new Promise(() => {}) : [address]
  }

  #connect(host: string, port: number, localAddress: string): Socket {
    this.dialed.push(host)
    if (this.blackHoles.has(host)) return new Socket()
    return this.#listening.has(host)
      ? connect({ host, port, localAddress })
      : new Socket().destroy(new Error(`${host} refused the connection`))
  }
}
