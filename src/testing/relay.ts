import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { parseAddress } from '../config/address.ts'

/**
 * A loopback port that passes its connections on to a node, and stays bound while the node is down. A port that the node
 * gave back could go to a test in another process, and the node could not return to its address.
 */
export class Relay {
  /** The place at which the node listens now. Without it, connections are reset. */
  target: string | undefined
  readonly #server = createServer({ noDelay: true }, (socket) => this.#passOn(socket))

  /** Listens until the thread ends. */
  static async open(): Promise<Relay> {
    const relay = new Relay()
    await once(relay.#server.listen({ host: '127.0.0.1', port: 0, exclusive: true }), 'listening')
    return relay
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  #passOn(caller: Socket): void {
    if (this.target === undefined) return void caller.on('error', () => {}).resetAndDestroy()
    const node = connect({ ...parseAddress(this.target, 0), noDelay: true })
    caller.on('error', () => node.destroy()).pipe(node)
    node.on('error', () => caller.destroy()).pipe(caller)
  }
}
