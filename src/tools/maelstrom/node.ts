import type { Logger } from 'pino'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import type { Clock } from '../../clock.ts'
import type { StopError } from '../../errors.ts'
import type { ReplicaView } from '../../replica/replica.ts'
import { newMember, type Member } from './member.ts'
import { RAFT } from './message-transport.ts'
import {
  errorBody,
  MaelstromError,
  MalformedRequest,
  type Body,
  type Envelope,
  parseEnvelope,
} from './protocol.ts'
import { isForStore } from './requests.ts'
import { FORWARD, Router } from './router.ts'
import type { Reads } from './store.ts'

/** How long shutdown waits for pending requests to complete. */
const LAST_ANSWERS_MS = 1000

export interface MaelstromSettings {
  readonly reads: Reads
  readonly heartbeatMs: number
  /** Each election timeout is chosen at random between this value and twice this value. */
  readonly electionMs: number
}

interface MaelstromNodeParts {
  readonly settings: MaelstromSettings
  readonly clock: Clock
  readonly logger: Logger
  readonly send: (envelope: Envelope) => void
}

/** The components that exist once the node has received its ID. */
interface Joined extends Member {
  readonly id: string
  readonly router: Router
}

type Answer = (body: Body) => void

/** A Balsa node in Maelstrom's network. It joins the cluster specified by `init` and serves clients. */
export class MaelstromNode {
  readonly #parts: MaelstromNodeParts
  #joined: Joined | undefined
  #unanswered = 0
  #idle: (() => void) | undefined
  #fail!: (error: StopError) => void

  /** Resolves with the reason if the node has to stop. */
  readonly failed = new Promise<StopError>((resolve) => {
    this.#fail = resolve
  })

  constructor(parts: MaelstromNodeParts) {
    this.#parts = parts
  }

  /** The node's status. Undefined before `init`. */
  get status(): ReplicaView | undefined {
    return this.#joined?.replica.view()
  }

  /**
   * Handles a message. Resolves when the node is ready for the next one; after `init`, that is once its replica is
   * built.
   */
  async receive({ src, dest, body }: Envelope): Promise<void> {
    const { type, msg_id } = body
    if (body.in_reply_to !== undefined) this.#joined?.router.replied(src, body)
    else if (type === RAFT) this.#joined?.transport.receive(src, body)
    else if (msg_id === undefined) this.#parts.logger.warn({ src, type }, 'request without msg_id ignored')
    else {
      const answer = this.#answerTo(src, dest, msg_id)
      try {
        await this.#handle(body, answer)
      } catch (error) {
        if (!(error instanceof MalformedRequest)) throw error
        answer(errorBody(MaelstromError.MalformedRequest, error.message))
      }
    }
  }

  /** Stops the node, after waiting briefly for pending requests to complete. */
  async stop(): Promise<void> {
    const { clock } = this.#parts
    if (this.#unanswered > 0) {
      await new Promise<void>((resolve) => {
        const timer = clock.after(LAST_ANSWERS_MS, resolve)
        this.#idle = () => {
          timer.cancel()
          resolve()
        }
      })
    }
    this.#joined?.router.close()
    await this.#joined?.replica.stop()
  }

  /** Returns the function that sends the single reply to a request. */
  #answerTo(client: string, self: string, request: number): Answer {
    this.#unanswered++
    return (body) => {
      this.#parts.send({
        src: this.#joined?.id ?? self,
        dest: client,
        body: { ...body, in_reply_to: request },
      })
      this.#unanswered--
      if (this.#unanswered === 0) this.#idle?.()
    }
  }

  async #handle(body: Body, answer: Answer): Promise<void> {
    const { type } = body
    if (type === 'init') return this.#init(body, answer)
    if (type === 'echo') return answer({ type: 'echo_ok', echo: body.echo ?? null })
    const isKnown = type === FORWARD || isForStore(type)
    if (!isKnown) answer(errorBody(MaelstromError.NotSupported, `"${type}" is not supported`))
    else if (this.#joined === undefined) {
      answer(errorBody(MaelstromError.TemporarilyUnavailable, 'this node has not received init yet'))
    } else if (type === FORWARD) this.#joined.router.serve(body, answer)
    else this.#joined.router.submit(body, answer)
  }

  async #init({ node_id: id, node_ids: ids }: Body, answer: Answer): Promise<void> {
    if (this.#joined !== undefined) throw new MalformedRequest('this node is already initialized')
    if (typeof id !== 'string') throw new MalformedRequest('init requires "node_id" to be a string')
    const members = Array.isArray(ids) ? ids.filter((each): each is string => typeof each === 'string') : []
    if (!members.includes(id))
      throw new MalformedRequest('init requires "node_ids" to include this node')
    // Respond immediately, because Maelstrom waits for this before it starts anything else.
    answer({ type: 'init_ok' })
    const { clock, logger, settings } = this.#parts
    const { heartbeatMs, electionMs, reads } = settings
    const send = (dest: string, body: Body): void => this.#parts.send({ src: id, dest, body })
    const member = await newMember({
      id,
      members,
      heartbeatMs,
      electionMs,
      clock,
      logger,
      send,
      changed: () => this.#joined?.router.statusChanged(),
    })
    const { replica } = member
    // An election takes about this long, and clients wait at least a second.
    const patienceMs = 1.5 * electionMs
    const parts = { self: id, store: replica.store, status: () => replica.status }
    this.#joined = { ...member, id, router: new Router({ ...parts, reads, clock, patienceMs, send }) }
    void replica.stopped.then((error) => error && this.#fail(error))
    await replica.start('')
  }
}

interface MaelstromStreams extends Omit<MaelstromNodeParts, 'send'> {
  readonly input: Readable
  /** The stream for outgoing messages. Nothing else may be written to it. */
  readonly output: Writable
}

/**
 * Runs a node on JSON lines until the input ends and all pending requests have completed.
 * @throws StopError if the node stops on a fatal error
 */
export async function runMaelstromNode({ input, output, ...parts }: MaelstromStreams): Promise<void> {
  const node = new MaelstromNode({
    ...parts,
    send: (envelope) => void output.write(`${JSON.stringify(envelope)}\n`),
  })
  const ended = (async () => {
    for await (const line of createInterface({ input, crlfDelay: Infinity })) {
      if (line.trim() === '') continue
      const envelope = parseEnvelope(line)
      if (envelope === undefined)
        parts.logger.warn({ line: line.slice(0, 200) }, 'ignoring line that is not a valid message')
      else await node.receive(envelope)
    }
  })()
  const failure = await Promise.race([ended, node.failed])
  if (failure !== undefined) throw failure
  await node.stop()
}
