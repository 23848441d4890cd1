import type { Logger } from 'pino'
import { type Clock, timeOfDay } from '../clock.ts'
import { BalsaError } from '../errors.ts'
import { Level } from '../kv/feature-level.ts'
import { revisionAfter, revisionOfNow } from '../kv/succession.ts'
import type { Replica } from '../replica/replica.ts'
import { whileLeader } from '../replica/while-leader.ts'
import { type ErrorDetail, invalid, refusal } from '../wire/error-detail.ts'
import type { FollowRequest, FollowResponse, FollowStatus } from '../wire/follow.ts'
import type { Following } from '../wire/mirroring.ts'
import { Puller, settingsFor } from './puller.ts'
import type { Head, Source } from './source.ts'
import {
  assertOther,
  checkHead,
  DivergedError,
  hasSameKeys,
  sourceIdsOf,
  unverifiable,
} from './verification.ts'

/** The delay before retrying after a failure, in milliseconds. */
const RETRY_MS = 1000
/** The maximum number of source revision samples kept for computing the lag. */
const MOST_HEADS = 4096
/** `balsa follow` compares this many keys, to reject a wrong address immediately. The puller compares all of them. */
const SAMPLE_KEYS = 1000

interface StandbyParts {
  readonly openSource: (source: string, prefix: Uint8Array) => Promise<Source>
  readonly replica: Replica
  readonly clusterId: Uint8Array
  readonly clock: Clock
  readonly logger: Logger
}

/** The state of this node while it pulls from one source during one term. */
interface Turn {
  readonly signal: AbortSignal
  source?: Source
  error: string
  /** The reason for stopping, until it is in the log. Below feature level `Identity`, it is kept only here. */
  stopped?: string
  sourceRevision: number
  /** Source revisions that have not arrived yet, and when the source was at each. */
  heads: { readonly revision: number; readonly at: number }[]
  /** Everything that the source had at this time has arrived. */
  currentAt: number
}

/** Keeps the cluster following its source while this node is the leader, and handles `balsa follow`. */
export class Standby {
  readonly #parts: StandbyParts
  #stop: (() => void) | undefined
  #turn: Turn | undefined

  constructor(parts: StandbyParts) {
    this.#parts = parts
  }

  start(): void {
    this.#stop = whileLeader(
      this.#parts.replica,
      ({ following }) => following?.source,
      (signal) => void this.#keepPulling(signal),
    )
  }

  stop(): void {
    this.#stop?.()
  }

  /** Null unless this node is the leader of a standby. */
  get status(): FollowStatus | null {
    const { replica, clock } = this.#parts
    const {
      revision,
      mirroring: { following },
    } = replica.machine
    if (following === undefined || replica.status.role !== 'leader') return null
    const now = clock.now()
    if (this.#turn !== undefined) this.#dropReachedHeads(this.#turn)
    const { sourceRevision = 0, error = '', currentAt = now } = this.#turn ?? {}
    const stopped = following.stopped ?? this.#turn?.stopped
    return {
      source: following.source,
      prefix: Buffer.from(following.prefix).toString(),
      copying: following.copyingAfter !== undefined,
      revision,
      sourceRevision: sourceRevision && Math.max(sourceRevision, revision),
      lagMs: Math.round(now - currentAt),
      error: stopped ?? error,
      stopped: stopped !== undefined,
    }
  }

  /** Handles `Cluster.Follow` on the leader. */
  async answer(request: FollowRequest): Promise<FollowResponse | ErrorDetail> {
    if (request.promote === (request.source !== '')) return invalid('specify either a source or promote')
    return request.promote ? this.#promote(request) : this.#follow(request)
  }

  async #follow({ source, prefix, recopy = false }: FollowRequest): Promise<FollowResponse | ErrorDetail> {
    const { replica, openSource, logger } = this.#parts
    // The credentials would end up in the log and in every status response.
    if (source.includes('@')) return invalid(`the address must not contain a user name or password: ${CREDENTIALS}`)
    const { archive, following } = replica.machine.mirroring
    // The archive's base would be that of an empty cluster, and no changes lead from there to the source's revisions.
    if (archive !== undefined && following === undefined)
      return invalid(
        'a standby must start following before it archives: run `balsa archive stop`, follow the source, then restart the archive',
      )
    let opened: Source | undefined
    let head: Head
    try {
      opened = await openSource(source, following?.prefix ?? prefix)
      head = await this.#checkSource(opened, recopy)
    } catch (error) {
      const message = `cannot follow ${source}: ${inWords(error)}`
      return error instanceof BalsaError && error.retryable
        ? refusal('UNAVAILABLE', message)
        : invalid(message)
    } finally {
      await opened?.close()
    }
    // If a source was already set, its ids change only once the puller has verified the new one.
    const known = replica.machine.mirroring.following ?? settingsFor(head, replica.machine)
    const result = await replica.store.mirror({ ...known, type: 'follow', source, prefix, mayRecopy: recopy })
    if ('code' in result) return result
    logger.info({ source }, 'following a source; this cluster is read-only')
    // The setting is unchanged, but the operator expects a retry.
    if (following?.source === source) {
      this.stop()
      this.start()
    }
    return { revision: head.revision, lastRevision: 0 }
  }

  /** A quick check of an address given by an operator. A mistake in it must not stop a working standby. */
  async #checkSource(source: Source, mayRecopy: boolean): Promise<Head> {
    const { replica, clusterId } = this.#parts
    const { machine } = replica
    const {
      revision,
      mirroring: { following },
    } = machine
    const head = await source.head()
    assertOther(head, clusterId)
    if (following === undefined || revision <= 1 || checkHead(head, sourceIdsOf(following), revision))
      return head
    try {
      if (!(await hasSameKeys(source, machine, head, SAMPLE_KEYS)) && !mayRecopy) throw unverifiable(revision)
    } catch (error) {
      // A standby that is applying changes cannot be compared. The next connection does the comparison.
      if (machine.revision === revision && !machine.isBusy) throw error
    }
    return head
  }

  async #promote({ force }: FollowRequest): Promise<FollowResponse | ErrorDetail> {
    const { replica, clock, logger } = this.#parts
    const reached = Math.max(replica.machine.revision, this.#turn?.sourceRevision ?? 0)
    const result = await replica.store.mirror({
      type: 'promote',
      firstRevision: revisionAfter(reached, revisionOfNow(timeOfDay(clock))),
      force,
    })
    if ('code' in result) return result
    const response = {
      revision: result.revision,
      lastRevision: replica.machine.lineage.ancestors.at(-1)!.lastRevision,
    }
    logger.info(response, 'cluster promoted; accepting writes')
    return response
  }

  #dropReachedHeads(turn: Turn): void {
    const { revision, mirroring } = this.#parts.replica.machine
    if (mirroring.following?.copyingAfter !== undefined) return
    while (turn.heads.length > 0 && turn.heads[0]!.revision <= revision)
      turn.currentAt = turn.heads.shift()!.at
  }

  async #keepPulling(signal: AbortSignal): Promise<void> {
    const { replica, clock, logger } = this.#parts
    const turn: Turn = { signal, error: '', sourceRevision: 0, heads: [], currentAt: clock.now() }
    this.#turn = turn
    signal.addEventListener('abort', () => {
      void turn.source?.close()
      this.#turn = undefined
    })
    while (!signal.aborted) {
      const { following } = replica.machine.mirroring
      try {
        if (following !== undefined && following.stopped === undefined)
          await (turn.stopped === undefined
            ? this.#pull(turn, following)
            : this.#storeStop(following, turn.stopped))
      } catch (error) {
        if (signal.aborted) return
        const why = inWords(error)
        if (error instanceof DivergedError) {
          logger.error({ why }, 'stopped following the source')
          turn.stopped = why
          continue
        }
        if (why !== turn.error) logger.warn({ why }, 'cannot follow the source; retrying')
        turn.error = why
      }
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve))
    }
  }

  /** If the entry is refused or lost, the next iteration retries. */
  async #storeStop({ source }: Following, reason: string): Promise<void> {
    const { machine, store } = this.#parts.replica
    if (machine.featureLevel >= Level.Identity) await store.mirror({ type: 'stop', source, reason })
  }

  async #pull(turn: Turn, following: Following): Promise<void> {
    const { openSource } = this.#parts
    const source = (turn.source = await openSource(following.source, following.prefix))
    const onProgress = (): void => void (turn.error = '')
    const heard = (revision: number, at: number): void => {
      turn.sourceRevision = revision
      this.#dropReachedHeads(turn)
      if (turn.heads.push({ revision, at }) > MOST_HEADS)
        turn.heads = turn.heads.filter((_, i) => i % 2 === 0)
    }
    try {
      if (!turn.signal.aborted) await new Puller({ ...this.#parts, source, heard, onProgress }).run(following)
    } finally {
      await source.close()
    }
  }
}

const CREDENTIALS = "the standby's nodes log in with --follow-user and --follow-password-file"

function inWords(error: unknown): string {
  if (!(error instanceof BalsaError)) return String(error)
  return error.code === 'UNAUTHENTICATED' ? `${error.message}; ${CREDENTIALS}` : error.message
}
