import { KIB } from '../common/units.ts'
import { commandSize } from '../wire/log/command.ts'
import { WireError } from '../wire/encoding/protobuf.ts'
import type { Command } from '../wire/types.ts'
import type { Request } from './request.ts'

export const MAX_QUEUED_REQUESTS = 16_384

export interface QueuedRequest {
  readonly request: Request
  /** The result of `sizeOfRequest`. */
  readonly bytes: number
}

/** Requests in order of arrival, limited in number and size. The last may exceed the size, so any request fits. */
export class RequestQueue<Item extends QueuedRequest = QueuedRequest> {
  readonly #maxBytes: number
  readonly #maxLength: number
  readonly #items: Item[] = []
  #bytes = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
    // Even the smallest request takes about a kilobyte of objects.
    this.#maxLength = Math.min(MAX_QUEUED_REQUESTS, maxBytes / KIB)
  }

  get length(): number {
    return this.#items.length
  }

  /** Includes the requests' objects. */
  get memoryBytes(): number {
    return this.#bytes + this.length * KIB
  }

  get isFull(): boolean {
    return this.length >= this.#maxLength || this.#bytes >= this.#maxBytes
  }

  push(item: Item): void {
    this.#items.push(item)
    this.#bytes += item.bytes
  }

  takeAll(): Item[] {
    this.#bytes = 0
    return this.#items.splice(0)
  }
}

/** The encoded size of a request, in bytes, whichever API it came from. */
export function sizeOfRequest({ body, bytes, method, responder }: Request): number {
  const received = bytes ?? responder.call?.request
  if (received !== undefined) return received.length
  try {
    return method.kind === 'command' ? commandSize(body as Command) : method.request.encode(body).length
  } catch (error) {
    // It is refused as invalid when it is attempted.
    if (error instanceof WireError) return 0
    throw error
  }
}
