import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { Worker } from 'node:worker_threads'
import { reservePorts } from '../../test/support/ports.ts'

const HOST = '127.0.0.1'

/**
 * Passes each connection to the next of its targets, with no health checks or retries. With several targets, it is a
 * plain TCP balancer. With one, it is that node's port as a proxy sees it: unlike a `Relay`, it can fail a handshake.
 */
export class Forwarder {
  readonly address: string
  /** While there are none, new connections are closed. */
  targets: readonly string[]
  /** The number of connections that it has accepted. */
  connections = 0
  readonly #port: number
  readonly #sockets = new Set<Socket>()
  #server: Server | undefined
  #turn = 0
  #isSilent = false

  private constructor(port: number, targets: readonly string[]) {
    this.address = `${HOST}:${port}`
    this.#port = port
    this.targets = targets
  }

  static async start(targets: readonly string[]): Promise<Forwarder> {
    const [port] = await reservePorts(1)
    const forwarder = new Forwarder(port!, targets)
    await forwarder.open()
    return forwarder
  }

  async open(): Promise<void> {
    if (this.#server !== undefined) return
    this.#server = createServer({ noDelay: true }, (caller) => this.#forward(caller))
    await once(this.#server.listen(this.#port, HOST), 'listening')
  }

  /** Ends its connections, and refuses new ones. */
  close(): void {
    this.#stopListening()
    for (const socket of this.#sockets) socket.destroy()
  }

  /** From now on, its connections are silent, and new ones time out. */
  async unplug(): Promise<void> {
    this.#isSilent = true
    for (const socket of this.#sockets) socket.unpipe()
    await dropHandshakes([this.#port], () => this.#stopListening())
  }

  #stopListening(): void {
    this.#server?.close()
    this.#server = undefined
  }

  #forward(caller: Socket): void {
    caller.on('error', () => {})
    this.connections++
    if (this.#isSilent) return
    if (this.targets.length === 0) return void caller.destroy()
    const port = Number(this.targets[this.#turn++ % this.targets.length]!.split(':')[1])
    const target = connect({ host: HOST, port, noDelay: true }).on('error', () => {})
    this.#pass(caller, target)
    this.#pass(target, caller)
  }

  #pass(from: Socket, to: Socket): void {
    this.#sockets.add(from)
    from.pipe(to)
    from.once('close', () => {
      this.#sockets.delete(from)
      if (!this.#isSilent) to.destroySoon()
    })
  }
}

/** Listens, and then blocks its thread, so that it never accepts a connection. */
const BLOCKED_LISTENER = `
  const { parentPort } = require('node:worker_threads')
  const { once } = require('node:events')
  const { createServer } = require('node:net')
  parentPort.once('message', async (ports) => {
    for (const port of ports) await once(createServer().listen({ host: '${HOST}', port, backlog: 1 }), 'listening')
    parentPort.postMessage('listening')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  })`

/** What Linux queues for a backlog of one. */
const QUEUED_CONNECTIONS = 2

/**
 * Makes connections to these ports time out, until this process ends. Linux drops a handshake if the listener's queue
 * is full, which needs no privileges, as a firewall rule would.
 * @param release frees the ports at the last moment
 */
export async function dropHandshakes(ports: readonly number[], release?: () => void): Promise<void> {
  const worker = new Worker(BLOCKED_LISTENER, { eval: true, execArgv: [] })
  await once(worker, 'online')
  release?.()
  worker.postMessage(ports)
  await once(worker, 'message')
  for (const port of ports)
    for (let i = 0; i < QUEUED_CONNECTIONS; i++) connect(port, HOST).on('error', () => {})
}
