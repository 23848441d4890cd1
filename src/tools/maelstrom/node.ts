import type { Logger } from 'pino'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import type { Clock } from '../../common/clock.ts'
import type { StopError } from '../../common/errors.ts'
import type { ReplicaView } from '../../replica/replica.ts'
import { createMember, type Member } from './member.ts'
import { RAFT } from './message-transport.ts'
import {
  errorBody,
  MaelstromError,
  MalformedRequest,
  type Body,
  type Envelope,
  parseEnvelope,
} from './protocol.ts'
import { isStoreRequestType } from './requests.ts'
import { FORWARD, Router } from './router.ts'
import type { ReadMode } from './store.ts'

/** How long shutdown waits for pending requests to complete. */
const DRAIN_TIMEOUT_MS = 1000

export interface MaelstromSettings {
  readonly reads: ReadMode
  readonly heartbeatMs: number
  /** Each election timeout is chosen at random between this value and twice this value. */
  readonly electionMs: number
}

interface MaelstromNodeDeps {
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

type Respond = (body: Body) => void

/** A Balsa node in Maelstrom's network. It joins the cluster specified by `init` and serves clients. */
export class MaelstromNode {
  readonly #deps: MaelstromNodeDeps
  #joined: Joined | undefined
  #pendingRequests = 0
  #onIdle: (() => void) | undefined
  readonly #failed = Promise.withResolvers<StopError>()

  /** Resolves with the reason if the node has to stop. */
  readonly failed = this.#failed.promise

  constructor(deps: MaelstromNodeDeps) {
    this.#deps = deps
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
    if (body.in_reply_to !== undefined) this.#joined?.router.handleReply(src, body)
    else if (type === RAFT) this.#joined?.transport.receive(src, body)
    else if (msg_id === undefined) this.#deps.logger.warn({ src, type }, 'request without msg_id ignored')
    else {
      const respond = this.#createResponder(src, dest, msg_id)
      try {
        await this.#handle(body, respond)
      } catch (error) {
        if (!(error instanceof MalformedRequest)) throw error
        respond(errorBody(MaelstromError.MalformedRequest, error.message))
      }
    }
  }

  /** Stops the node, after waiting briefly for pending requests to complete. */
  async stop(): Promise<void> {
    const { clock } = this.#deps
    if (this.#pendingRequests > 0) {
      await new Promise<void>((resolve) => {
        const timer = clock.after(DRAIN_TIMEOUT_MS, resolve)
        this.#onIdle = () => {
          timer.cancel()
          resolve()
        }
      })
    }
    this.#joined?.router.close()
    await this.#joined?.replica.stop()
  }

  /** Returns the function that sends the single reply to a request. */
  #createResponder(client: string, self: string, requestId: number): Respond {
    this.#pendingRequests++
    return (body) => {
      this.#deps.send({
        src: this.#joined?.id ?? self,
        dest: client,
        body: { ...body, in_reply_to: requestId },
      })
      this.#pendingRequests--
      if (this.#pendingRequests === 0) this.#onIdle?.()
    }
  }

  async #handle(body: Body, respond: Respond): Promise<void> {
    const { type } = body
    if (type === 'init') return this.#init(body, respond)
    if (type === 'echo') return respond({ type: 'echo_ok', echo: body.echo ?? null })
    const isKnown = type === FORWARD || isStoreRequestType(type)
    if (!isKnown) respond(errorBody(MaelstromError.NotSupported, `"${type}" is not supported`))
    else if (this.#joined === undefined) {
      respond(errorBody(MaelstromError.TemporarilyUnavailable, 'this node has not received init yet'))
    } else if (type === FORWARD) this.#joined.router.serve(body, respond)
    else this.#joined.router.submit(body, respond)
  }

  async #init({ node_id: id, node_ids: ids }: Body, respond: Respond): Promise<void> {
    if (this.#joined !== undefined) throw new MalformedRequest('this node is already initialized')
    if (typeof id !== 'string') throw new MalformedRequest('init requires "node_id" to be a string')
    const members = Array.isArray(ids) ? ids.filter((each): each is string => typeof each === 'string') : []
    if (!members.includes(id)) throw new MalformedRequest('init requires "node_ids" to include this node')
    // Respond immediately, because Maelstrom waits for this before it starts anything else.
    respond({ type: 'init_ok' })
    const { clock, logger, settings } = this.#deps
    const { heartbeatMs, electionMs, reads } = settings
    const send = (dest: string, body: Body): void => this.#deps.send({ src: id, dest, body })
    const member = await createMember({
      id,
      members,
      heartbeatMs,
      electionMs,
      clock,
      logger,
      send,
      onChange: () => this.#joined?.router.statusChanged(),
    })
    const { replica } = member
    // An election takes about this long, and clients wait at least a second.
    const leaderTimeoutMs = 1.5 * electionMs
    const deps = { self: id, store: replica.store, status: () => replica.status }
    this.#joined = { ...member, id, router: new Router({ ...deps, reads, clock, leaderTimeoutMs, send }) }
    void replica.stopped.then((error) => error && this.#failed.resolve(error))
    await replica.start('')
  }
}

interface MaelstromStreams extends Omit<MaelstromNodeDeps, 'send'> {
  readonly input: Readable
  /** The stream for outgoing messages. Nothing else may be written to it. */
  readonly output: Writable
}

/**
 * Runs a node on JSON lines until the input ends and all pending requests have completed.
 * @throws StopError if the node stops on a fatal error
 */
export async function runMaelstromNode({ input, output, ...deps }: MaelstromStreams): Promise<void> {
  const node = new MaelstromNode({
    ...deps,
    send: (envelope) => void output.write(`${JSON.stringify(envelope)}\n`),
  })
  const ended = (async () => {
    for await (const line of createInterface({ input, crlfDelay: Infinity })) {
      if (line.trim() === '') continue
      const envelope = parseEnvelope(line)
      if (envelope === undefined)
        deps.logger.warn({ line: line.slice(0, 200) }, 'ignoring line that is not a valid message')
      else await node.receive(envelope)
    }
  })()
  const failure = await Promise.race([ended, node.failed])
  if (failure !== undefined) throw failure
  await node.stop()
}
