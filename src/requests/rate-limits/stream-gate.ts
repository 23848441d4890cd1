import type { Caller } from '../../rpc/message-stream.ts'
import { decodeCommand } from '../../wire/log/command.ts'
import { type ErrorDetail, errorDetail } from '../../wire/errors/error-detail.ts'
import type { ClientRequest } from '../../wire/exchange/frames.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { Command } from '../../wire/types.ts'
import { type Account, REFUSAL_MS } from './account.ts'
import type { RateLimiter } from './limiter.ts'
import type { Admission, CallClass } from '../admission.ts'
import { methodOfRead } from '../kv-methods.ts'

/** How long later writes wait for the retry of a refused one, in milliseconds. Covers the longest delay and hint. */
const RETRY_WAIT_MS = 4000

/** Beyond this many delayed refusals on a stream, further ones are sent immediately. */
const MAX_DELAYED = 100_000

/** The tags, lengths and request id around an error in a frame. */
const REFUSAL_OVERHEAD_BYTES = 8

/** The part of an Exchange stream that responds. */
export interface Refuser {
  failed(error: ErrorDetail, id: number): void
  held(holding: undefined, id: number): void
}

/** The writes of a session from `next` to `last` were refused. */
interface Gap {
  readonly session: number
  next: number
  last: number
  expiresAt: number
}

/**
 * Takes the requests on a client's Exchange stream through `Admission`, a frame at a time. The stream is never paused,
 * so probes pass immediately.
 *
 * After a refused write, the session's later writes are refused until it is retried or abandoned. Otherwise one that
 * was already on its way could get the next token, and overtake it.
 */
export class StreamGate {
  readonly #admission: Admission
  readonly #limiter: RateLimiter
  readonly #caller: Caller
  readonly #stream: Refuser
  #account: Account | undefined
  #gap: Gap | undefined
  #delayed = 0
  /** The approximate size of the refusals that have not left yet. */
  #refusalBytes = 0

  constructor(admission: Admission, caller: Caller, stream: Refuser) {
    this.#admission = admission
    this.#limiter = admission.limiter
    this.#caller = caller
    this.#stream = stream
  }

  /** False while `filter` would let everything pass. */
  get isActive(): boolean {
    return this.#limiter.isActive && this.#caller.forwarded !== true
  }

  /** Returns the requests of a frame that may run, and responds to the others. */
  filter(requests: ClientRequest[], frameBytes: number): ClientRequest[] {
    const ticket = this.#admission.ticketFor(this.#caller)
    const account = (this.#account = ticket.account)
    if (account === undefined) return requests
    const bytes = frameBytes / requests.length
    const refused: number[] = []
    const admitted = requests.filter(({ id, body }) => {
      const size = 'command' in body ? body.command.length : bytes
      const charge = (): boolean => this.#admission.charge(this.#caller, ticket, classOf(body), size)
      if (body.type === 'command' ? this.#admitInOrder(account, body.command, charge) : charge()) return true
      if (body.type === 'hold') this.#stream.held(undefined, id)
      else refused.push(id)
      return false
    })
    if (refused.length > 0) this.#refuse(account, refused, refused.length * bytes)
    return admitted
  }

  /** Charges a response frame. Refusals are free, or a client could never retry its way out of debt. */
  sent(bytes: number): void {
    const free = Math.min(bytes, this.#refusalBytes)
    this.#refusalBytes -= free
    this.#account?.bytes.take(bytes - free)
  }

  #admitInOrder(account: Account, encoded: Uint8Array, charge: () => boolean): boolean {
    if (this.#gap !== undefined && account.now >= this.#gap.expiresAt) this.#gap = undefined
    const gap = this.#gap
    if (gap === undefined && charge()) return true
    const { session = 0, sequence = 0, firstUnacked = 0 } = commandIn(encoded) ?? {}
    const expiresAt = account.now + RETRY_WAIT_MS
    if (gap?.session !== session) {
      if (gap !== undefined && charge()) return true
      if (session !== 0) this.#gap = { session, next: sequence, last: sequence, expiresAt }
      return false
    }
    gap.next = Math.max(gap.next, firstUnacked)
    gap.last = Math.max(gap.last, sequence)
    if (sequence > gap.next && account.limit.mode === 'enforce') {
      this.#limiter.countExcess(account)
      return false
    }
    gap.expiresAt = expiresAt
    if (!charge()) return false
    if (sequence === gap.next) gap.next++
    if (gap.next > gap.last) this.#gap = undefined
    return true
  }

  #refuse(account: Account, ids: readonly number[], bytes: number): void {
    const error = this.#admission.refuse(this.#caller, account, ids.length)
    const delayMs = account.refusalDelayMs(ids.length * REFUSAL_MS.batched + bytes * REFUSAL_MS.perByte)
    const send = (): void => {
      this.#delayed -= ids.length
      this.#refusalBytes += ids.length * (errorDetail.sizeOf(error) + REFUSAL_OVERHEAD_BYTES)
      for (const id of ids) this.#stream.failed(error, id)
    }
    this.#delayed += ids.length
    if (delayMs < 1 || this.#delayed > MAX_DELAYED) send()
    else this.#limiter.clock.after(delayMs, send)
  }
}

function classOf(body: ClientRequest['body']): CallClass {
  if (body.type === 'read') return methodOfRead(body).class
  // An empty copy of a fast write is a ping.
  return body.type === 'hold' && body.command.length === 0 ? 'probe' : 'write'
}

function commandIn(encoded: Uint8Array): Command | undefined {
  try {
    return decodeCommand(encoded)
  } catch (error) {
    if (!(error instanceof WireError)) throw error
    return undefined
  }
}
