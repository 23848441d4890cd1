import { gunzip, inflate } from 'node:zlib'
import type { StreamStatus } from './message-stream.ts'
import { status } from './status.ts'

const DECOMPRESSORS: ReadonlyMap<string, typeof gunzip> = new Map([
  ['gzip', gunzip],
  ['deflate', inflate],
])

/** The value that this side sends as `grpc-accept-encoding`. */
export const ACCEPTED_ENCODINGS: string = ['identity', ...DECOMPRESSORS.keys()].join()

/**
 * Decompresses a message. Calls `done` asynchronously, with the result or an error.
 *
 * @param encoding the call's `grpc-encoding`
 * @param maxBytes maximum size of the decompressed message
 */
export function decompress(
  message: Uint8Array,
  encoding: string,
  maxBytes: number,
  done: (decompressed: Buffer | undefined, failure: StreamStatus | undefined) => void,
): void {
  const fail = (code: number, details: string): void => done(undefined, { code, details })
  const run = DECOMPRESSORS.get(encoding)
  if (run === undefined) {
    queueMicrotask(() => {
      if (encoding === 'identity') {
        fail(status.INTERNAL, 'Received a compressed message without a grpc-encoding')
      } else fail(status.UNIMPLEMENTED, `Received message with unknown grpc-encoding ${encoding}`)
    })
    return
  }
  run(message, { maxOutputLength: maxBytes }, (error, decompressed) => {
    if (error === null) done(decompressed, undefined)
    else if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') {
      fail(status.RESOURCE_EXHAUSTED, `Received message that decompresses to more than ${maxBytes} bytes`)
    } else fail(status.INTERNAL, 'Received a message that cannot be decompressed')
  })
}

/** Decompresses messages and keeps them in order. */
export class Decompressor {
  readonly #maxBytes: number
  readonly #deliver: (message: Uint8Array) => void
  readonly #fail: (failure: StreamStatus) => void
  /** Resolves when all earlier messages have been delivered; undefined if none are pending. */
  #pending: Promise<void> | undefined
  /** The `grpc-encoding` of the messages. */
  encoding = 'identity'

  /**
   * @param deliver receives each message
   * @param fail called if a message cannot be decompressed
   */
  constructor(
    maxBytes: number,
    deliver: (message: Uint8Array) => void,
    fail: (failure: StreamStatus) => void,
  ) {
    this.#maxBytes = maxBytes
    this.#deliver = deliver
    this.#fail = fail
  }

  add(message: Uint8Array, isCompressed: boolean): void {
    // Without a closure, which the stack of an error would keep, and with it the message.
    if (!isCompressed && this.#pending === undefined) this.#deliver(message)
    else if (!isCompressed) this.inOrder(() => this.#deliver(message))
    else this.#track((this.#pending ?? Promise.resolve()).then(() => this.#decompress(message)))
  }

  /** Calls `run` after all earlier messages have been delivered. */
  inOrder(run: () => void): void {
    if (this.#pending === undefined) run()
    else this.#track(this.#pending.then(run))
  }

  #track(pending: Promise<void>): void {
    this.#pending = pending
    void pending.then(() => {
      if (this.#pending === pending) this.#pending = undefined
    })
  }

  #decompress(message: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      decompress(message, this.encoding, this.#maxBytes, (decompressed, failure) => {
        if (decompressed === undefined) this.#fail(failure!)
        else this.#deliver(decompressed)
        resolve()
      })
    })
  }
}
