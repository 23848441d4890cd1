import type { Caller, IncomingListener, IncomingStream } from '../../../rpc/message-stream.ts'
import type { ClientRequest } from '../../../wire/exchange/frames.ts'
import type { ExchangeHost } from './host.ts'
import { FrameResponder } from './frame-responder.ts'
import { submit } from './submit.ts'

/** `Raft.Forward`: the stream on which another node forwards the writes of all its clients. */
export class ForwardedStream implements IncomingListener {
  readonly countsRequests = true
  readonly #host: ExchangeHost
  readonly #node: IncomingStream
  readonly #responder: FrameResponder
  readonly #onClosed: () => void
  #tag: ClientRequest['tag']

  constructor(host: ExchangeHost, node: IncomingStream, onClosed: () => void) {
    this.#host = host
    this.#node = node
    this.#responder = new FrameResponder(host, node, 'node', this)
    this.#onClosed = onClosed
  }

  message(bytes: Uint8Array): void {
    if (this.#responder.isClosed) return
    for (const request of this.#responder.receive(bytes)?.requests ?? [])
      submit(this.#host, request, this.#callerOf(request), this.#responder)
  }

  #callerOf(request: ClientRequest): Caller {
    const { id, address, connection, peerName, authorization, needsLogin, trace } = request
    const tag = (this.#tag = request.tag ?? this.#tag)
    // As with the headers of a forwarded call, only a node with a certificate is trusted to report its client's
    // certificate name.
    const isCertified = this.#node.certified !== undefined
    return {
      address,
      connection: `${this.#node.connection}/${connection}`,
      peerName: (isCertified && peerName) || undefined,
      authorization,
      needsLogin,
      forwarded: true,
      tag: tag && { term: tag.term, origin: tag.origin, sequence: id },
      trace,
    }
  }

  left(bytes: number): void {
    this.#responder.left(bytes)
  }

  ended(): void {
    this.#responder.endWhenDone()
  }

  closed(): void {
    this.#responder.close()
    this.#onClosed()
  }
}
