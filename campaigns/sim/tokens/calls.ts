import { ROOT } from '../../../src/kv/access/access-control.ts'
import { rangeOf } from '../../../src/kv/access/permissions.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import type { MessageStream } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import type { CallStatus } from '../../../src/rpc/trailers.ts'
import { type AccessChange, NO_CHANGE } from '../../../src/wire/access/access-control.ts'
import { changeRightsMethod, issueTokenMethod, watchMethod } from '../../../src/wire/services.ts'
import { watchRequest, watchResponse, type WatchResponse } from '../../../src/wire/keys/watch.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import type { Process } from '../engine/process.ts'
import { callOver } from '../engine/unary.ts'
import { forBalsa, forEtcd } from '../workload/unary-apis.ts'
import type { WorldView } from '../world-view.ts'
import type { SeenWithdrawals, SimulatedIssuer } from './issuer.ts'
import { BEARER, SECRET, type Token, type TokenModel } from './model.ts'

/** Longer than a node waits for a token's key. */
const TIMEOUT_MS = 3000
const MAX_WATCHES = 6

interface Outcome extends CallStatus {
  readonly response?: Uint8Array
}

interface OpenWatch {
  readonly token: Token
  readonly node: NodeId
  readonly seen: SeenWithdrawals | undefined
}

/** Makes calls with one token at one node, without the library's retries, and checks each outcome against the model. */
export class TokenCalls {
  /** The last failure, for reports. */
  lastError = 'none'
  readonly #world: WorldView
  readonly #process: Process
  readonly #model: TokenModel
  readonly #issuer: SimulatedIssuer
  readonly #watches = new Map<MessageStream, OpenWatch>()
  #writes = 0

  constructor(world: WorldView, process: Process, model: TokenModel, issuer: SimulatedIssuer) {
    this.#world = world
    this.#process = process
    this.#model = model
    this.#issuer = issuer
  }

  /** True while a watch that has to end is still open. */
  get hasRevokedWatch(): boolean {
    return [...this.#watches.values()].some(
      ({ seen, token }) => this.#model.endOf(token) || (token.issuerKey && seen?.keys.has(token.issuerKey)),
    )
  }

  /** Resolves to undefined if the call fails. */
  async issue(node: NodeId): Promise<Token | undefined> {
    const { path, requestSerialize, responseDeserialize } = issueTokenMethod
    const { response } = await this.#call(node, path, requestSerialize({ ttlSeconds: 0 }), BEARER)
    return response && this.#model.addOwn(responseDeserialize(Buffer.from(response)).token)
  }

  /** Requests a change as root. Resolves to the status code. */
  async change(node: NodeId, change: Pick<AccessChange, 'action' | 'token'>): Promise<number> {
    const request = changeRightsMethod.requestSerialize({ ...NO_CHANGE, ...change, force: true })
    return (await this.#call(node, changeRightsMethod.path, request, ROOT)).code
  }

  /** Makes a write or a linearizable read. Resolves to the status code. */
  async use(token: Token, node: NodeId, type: 'get' | 'put', isEtcd = false): Promise<number> {
    const [world, model] = [this.#world, this.#model]
    const { path, request } = (isEtcd ? forEtcd : forBalsa)(
      type === 'get'
        ? { type, keys: [SECRET], stale: false }
        : { type, key: SECRET, value: `secret ${++this.#writes}`, withoutPrevious: true },
    )
    const { enforcement } = model
    const [wasGood, ownEnd] = [model.isGood(token), model.endOf(token)]
    const wasWithdrawn = this.#trackWithdrawal(token, node)
    const { code, details } = await this.#call(node, path, request, `Bearer ${token.text}`)
    const call = `a ${type} at ${node} with ${this.#describe(token)}`
    world.trace.note(this.#process.name, () => `${call}: ${details}`)
    if (wasGood) world.checked('good tokens')
    if (code === status.UNAUTHENTICATED && wasGood && model.isGood(token))
      world.broken('good tokens', `${call} was refused: ${details}`)
    const end = wasWithdrawn() ? "the issuer's withdrawal" : ownEnd
    if (enforcement === undefined || enforcement !== model.enforcement) {
      world.excuse('access control was off', code === status.OK && end !== undefined)
      return code
    }
    if (end !== undefined) world.checked('revoked tokens')
    if (code === status.OK && end !== undefined) world.broken('revocation', `${call} succeeded after ${end}`)
    else if (code === status.OK) world.countRequest(`tokens: ${token.kind} ones accepted`)
    else if (code === status.UNAUTHENTICATED && end !== undefined)
      world.countRequest(`tokens: refusals after ${end}`)
    return code
  }

  /** Opens a watch, and closes the oldest one if there are too many. */
  watch(token: Token, node: NodeId): void {
    const [oldest] = this.#watches.keys()
    if (this.#watches.size === MAX_WATCHES && this.#watches.delete(oldest!)) oldest!.abort()
    const watch: OpenWatch = { token, node, seen: this.#issuer.seen.get(node) }
    const headers = [['authorization', `Bearer ${token.text}`]] as const
    const dial = this.#world.network.dialer(this.#process, CLIENT_STALL_TIMEOUT_MS, headers)
    const stream = dial(clientAddress(node), watchMethod.path, {
      message: (bytes) => {
        // The stream may have reached a later process, about which `seen` says nothing.
        if (watch.seen?.process.alive) this.#check(watch, watchResponse.decode(bytes))
        else if (this.#watches.delete(stream)) stream.abort()
      },
      closed: () => {
        this.#watches.delete(stream)
        if (watch.seen?.process.alive && !this.#model.isGood(token))
          this.#world.countRequest(`tokens: watches of ${token.kind} ones ended`)
      },
    })
    this.#watches.set(stream, watch)
    stream.send(watchRequest.encode({ ...rangeOf(Buffer.from(SECRET)), revision: 0, previous: false }))
  }

  #check({ node, seen, token }: OpenWatch, { error, events }: WatchResponse): void {
    const [world, model] = [this.#world, this.#model]
    const { issuerKey, kind, password = Infinity, revocations } = token
    const call = `a watch at ${node} with ${this.#describe(token)}`
    const mayBeUnknown = kind === 'external' && model.wasIssuerLate
    if (
      error?.code === 'UNAUTHENTICATED' &&
      model.isGood(token) &&
      !world.excuse('a node does not know the token yet', mayBeUnknown)
    )
      world.broken('good tokens', `${call} was refused: ${error.message}`)
    const delivered = events.at(-1)?.entry.modRevision ?? 0
    if (delivered <= (model.enforcement?.revision ?? Infinity)) return
    const withdrawnAt = (issuerKey && seen!.keys.get(issuerKey)) ?? Infinity
    const replacedAt = model.replacedPasswords[password] ?? Infinity
    const last = Math.min(withdrawnAt, replacedAt, ...revocations.map(({ revision }) => revision))
    if (delivered > last)
      world.broken('revocation', `${call} got revision ${delivered}, but ended at ${last}`)
  }

  /**
   * Call when a request starts, and call the result when it has ended. That returns true if every process that can
   * have served the request had already seen the withdrawal of the issuer's key.
   */
  #trackWithdrawal({ issuerKey }: Token, node: NodeId): () => boolean {
    const { invariants, leader = '' } = this.#world
    const terms = invariants.leaders.size
    const servers = [node, leader].map((id) => this.#issuer.seen.get(id))
    const wasSeen = issuerKey !== undefined && servers.every((seen) => seen?.keys.has(issuerKey))
    return () => wasSeen && invariants.leaders.size === terms && servers.every((seen) => seen!.process.alive)
  }

  #describe(token: Token): string {
    return `the ${token.kind} token ${this.#model.tokens.indexOf(token)}`
  }

  #call(node: NodeId, path: string, request: Uint8Array, authorization: string): Promise<Outcome> {
    const dial = this.#world.network.dialer(this.#process, CLIENT_STALL_TIMEOUT_MS)
    return new Promise((resolve) => {
      const end = (outcome: Outcome): void => {
        timer.cancel()
        if (outcome.code !== status.OK) this.lastError = `${node}: ${outcome.details}`
        resolve(outcome)
      }
      const call = callOver(dial, clientAddress(node), path, request, [['authorization', authorization]], {
        succeeded: (response) => end({ code: status.OK, details: 'OK', response }),
        failed: end,
      })
      const timer = this.#process.clock.after(TIMEOUT_MS, () => {
        call.abort()
        end({ code: status.DEADLINE_EXCEEDED, details: 'the call timed out' })
      })
    })
  }
}
