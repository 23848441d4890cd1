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

/** The pause after a failure, in milliseconds. */
const RETRY_MS = 1000
/** The most answers of the source that are kept to tell the lag. */
const MOST_HEADS = 4096
/** `balsa follow` compares this many keys, to refuse a wrong address right away. The puller compares all. */
const SAMPLE_KEYS = 1000

interface StandbyParts {
  readonly openSource: (source: string, prefix: Uint8Array) => Promise<Source>
  readonly replica: Replica
  readonly clusterId: Uint8Array
  readonly clock: Clock
  readonly logger: Logger
}

/** The time in which this node pulls from one source, within one term. */
interface Turn {
  readonly signal: AbortSignal
  source?: Source
  error: string
  /** The reason for a stop, until it is in the log. Below the feature level `Identity`, it is kept only here. */
  stopped?: string
  sourceRevision: number
  /** Revisions of the source that have not arrived yet, and when it was there. */
  heads: { readonly revision: number; readonly at: number }[]
  /** Everything that the source had at this time has arrived. */
  currentAt: number
}

/** Keeps a cluster following another one while this node leads it, and answers `balsa follow`. */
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

  /** Null unless this node leads a standby. */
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

  /** `Cluster.Follow`, at the leader. */
  async answer(request: FollowRequest): Promise<FollowResponse | ErrorDetail> {
    if (request.promote === (request.source !== '')) return invalid('specify either a source or promote')
    return request.promote ? this.#promote(request) : this.#follow(request)
  }

  async #follow({ source, prefix, recopy = false }: FollowRequest): Promise<FollowResponse | ErrorDetail> {
    const { replica, openSource, logger } = this.#parts
    // It would stand in the log, and in every status.
    if (source.includes('@')) return invalid(`the address must not contain a user name or password: ${CREDENTIALS}`)
    const { archive, following } = replica.machine.mirroring
    // Its base would be that of an empty cluster, from which no changes lead to the source's revisions.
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
    // The ids of a source that was known before change only when the puller has verified it.
    const known = replica.machine.mirroring.following ?? settingsFor(head, replica.machine)
    const result = await replica.store.mirror({ ...known, type: 'follow', source, prefix, mayRecopy: recopy })
    if ('code' in result) return result
    logger.info({ source }, 'following a source; this cluster is read-only')
    // The setting is the same, but the operator expects a new attempt.
    if (following?.source === source) {
      this.stop()
      this.start()
    }
    return { revision: head.revision, lastRevision: 0 }
  }

  /** A quick check of an address that an operator gave. A mistake there must not stop a standby that works. */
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
      // A standby that is taking changes cannot be compared. The next connection will do that.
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

  /** If the entry is refused or lost, the next round tries again. */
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
