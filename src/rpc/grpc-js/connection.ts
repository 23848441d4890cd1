import type { ChannelOptions } from '@grpc/grpc-js'
import { Duplex, type Readable } from 'node:stream'
import { describeSocketError } from '../../common/system-errors.ts'
import type { ConnectionListener } from '../http2/connection.ts'
import { ErrorCode } from '../http2/frames.ts'
import type { StackOptions } from '../stack.ts'
import type { CallOwner, GrpcJsCall } from './call.ts'
import { AckFilter, PING_FRAME } from './pings.ts'

/** The options that grpc-js has for both sides. */
export function sharedOptions({ maxMessageBytes = -1 }: StackOptions): ChannelOptions {
  return {
    'grpc.enable_channelz': 0,
    'grpc.max_receive_message_length': maxMessageBytes,
  }
}

/** Either side of a connection that grpc-js runs on a socket of ours. See `Connection` for the members. */
export abstract class GrpcJsConnection<Call extends GrpcJsCall> implements CallOwner {
  isOpen = true
  isClosed = false
  closeReason: string | undefined
  socketError: Error | undefined
  protected readonly listener: ConnectionListener
  protected readonly calls = new Set<Call>()
  #socket: Duplex | undefined
  #bridge: Duplex | undefined
  #onPong: (() => void) | undefined
  #events = 0
  #hasWritten = false

  constructor(listener: ConnectionListener) {
    this.listener = listener
  }

  /** Releases the objects of grpc-js. */
  protected abstract release(): void

  get streams(): Call[] {
    return [...this.calls]
  }

  /** Whatever arrives next counts as the acknowledgment. */
  sendPing(onAck: () => void): void {
    this.#onPong = onAck
    // Node writes only whole frames, and its settings must come first.
    if (this.#hasWritten && this.#socket!.writable && !this.#socket!.writableNeedDrain)
      this.#socket!.write(PING_FRAME)
  }

  deliver(event: () => void): void {
    this.#events++
    try {
      event()
    } catch (error) {
      if (this.listener.failed === undefined) throw error
      this.listener.failed(error)
      this.destroy()
    }
  }

  forget(call: Call): void {
    this.calls.delete(call)
    if (this.calls.size === 0) this.listener.idle?.()
  }

  destroy(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.isOpen = false
    for (const call of this.streams) call.close(ErrorCode.Cancel)
    this.#socket?.destroy()
    this.#bridge?.destroy()
    this.release()
    this.listener.closed()
  }

  /** Returns the stream for grpc-js. Given the socket itself, Node's HTTP/2 would hide the traffic from us. */
  protected bridge(socket: Duplex, prefaceBytes = 0, input: Readable = socket): Duplex {
    const acks = new AckFilter(prefaceBytes)
    const bridge = new Duplex({
      read: () => void input.resume(),
      writev: (chunks, done) => {
        this.#hasWritten = true
        socket.write(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)), () => done())
      },
      final: (done) => void socket.end(() => done()),
    })
    input.on('data', (chunk: Buffer) => {
      const bytes = acks.filter(chunk)
      this.#received(acks.sawData)
      if (bytes.length > 0 && !bridge.push(bytes)) input.pause()
    })
    socket.on('error', (error: Error) => {
      this.closeReason ??= describeSocketError(error)
      this.socketError ??= error
    })
    bridge.on('error', () => {})
    // grpc-js takes up to two turns to deliver what has arrived.
    const onClose = (): void => {
      this.isOpen = false
      setImmediate(() => setImmediate(() => this.destroy()))
    }
    for (const side of [input, bridge]) side.on('close', onClose)
    this.#socket = socket
    return (this.#bridge = bridge)
  }

  #received(hasData: boolean): void {
    this.listener.onActivity?.()
    this.#onPong?.()
    this.#onPong = undefined
    if (!hasData) return
    // grpc-js reports only whole messages, but on a slow link a part of one may be the only sign of life.
    const events = this.#events
    setImmediate(() => {
      if (this.#events === events) this.deliver(() => this.calls.forEach((call) => call.arriving()))
    })
  }
}
