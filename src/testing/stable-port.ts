import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { parseAddress } from '../config/address.ts'

/**
 * A loopback port that forwards connections to a node, and stays bound while the node is down. If the port were
 * released, a test in another process could take it, and the node could not get its address back.
 */
export class StablePort {
  /** The address that the node is currently listening on. While undefined, connections are reset. */
  target: string | undefined
  readonly #server = createServer({ noDelay: true }, (socket) => this.#forward(socket))

  /** Listens until the thread exits. */
  static async open(): Promise<StablePort> {
    const port = new StablePort()
    await once(port.#server.listen({ host: '127.0.0.1', port: 0, exclusive: true }), 'listening')
    return port
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  #forward(socket: Socket): void {
    if (this.target === undefined) return void socket.on('error', () => {}).resetAndDestroy()
    const node = connect({ ...parseAddress(this.target, 0), noDelay: true })
    socket.on('error', () => node.destroy()).pipe(node)
    node.on('error', () => socket.destroy()).pipe(socket)
  }
}
