import { MaelstromError, type Body } from '../../src/tools/maelstrom/protocol.ts'
import type { Network } from './network.ts'

/** A request's reply, or undefined on timeout. */
export type Reply = Body | undefined

/** Errors that mean the operation definitely did not happen. */
export const DEFINITE: ReadonlySet<unknown> = new Set([
  MaelstromError.NotSupported,
  MaelstromError.TemporarilyUnavailable,
  MaelstromError.MalformedRequest,
  MaelstromError.Abort,
  MaelstromError.KeyDoesNotExist,
  MaelstromError.PreconditionFailed,
  MaelstromError.TxnConflict,
])

/** A client of one node. Like Maelstrom's clients, it ignores late replies. */
export class Client {
  readonly id: string
  readonly node: string
  readonly #network: Network
  readonly #timeoutMs: number
  readonly #waiting = new Map<number, (reply: Reply) => void>()
  /** The number of replies per request, which must not exceed one. */
  readonly #replies = new Map<number, number>()
  #lastId = 0

  constructor(id: string, node: string, network: Network, timeoutMs: number) {
    this.id = id
    this.node = node
    this.#network = network
    this.#timeoutMs = timeoutMs
    network.addClient(id, ({ body }) => this.#received(body))
  }

  /** The number of duplicate and unsolicited replies. */
  get wrongReplies(): number {
    let wrong = 0
    for (const [request, count] of this.#replies) if (count > 1 || request > this.#lastId) wrong++
    return wrong
  }

  request(body: Body): Promise<Reply> {
    const id = ++this.#lastId
    return new Promise((resolve) => {
      const timer = setTimeout(() => settle(undefined), this.#timeoutMs)
      const settle = (reply: Reply): void => {
        clearTimeout(timer)
        this.#waiting.delete(id)
        resolve(reply)
      }
      this.#waiting.set(id, settle)
      this.#network.send({ src: this.id, dest: this.node, body: { ...body, msg_id: id } })
    })
  }

  #received(body: Body): void {
    const request = body.in_reply_to ?? Infinity
    this.#replies.set(request, (this.#replies.get(request) ?? 0) + 1)
    this.#waiting.get(request)?.(body)
  }
}
