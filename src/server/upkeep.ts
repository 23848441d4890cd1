import type { handleUnaryCall } from '@grpc/grpc-js'
import type { Logger } from 'pino'
import type { Clock, Timer } from '../clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { Scrubber } from '../replica/health/scrubber.ts'
import { type StateDigests, StateWatch } from '../replica/health/state-watch.ts'
import type { Members } from '../replica/members.ts'
import type { Replica } from '../replica/replica.ts'
import type { PeerChannels } from '../services/peer-channels.ts'
import type { DataDirectory } from '../storage/data-directory.ts'
import type { StateDigestsResponse } from '../wire/cluster.ts'
import { clusterMethods } from '../wire/proto.ts'
import { membersMethod } from '../wire/services.ts'

/** The timeout for a request to another node, in milliseconds. */
const ASK_MS = 2000

export interface UpkeepParts {
  readonly replica: Replica
  readonly directory: DataDirectory
  readonly members: Members
  readonly channels: PeerChannels
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * A node's background tasks: checking its data, so that damage is found while other nodes still have good copies, and
 * reporting members that have moved.
 */
export class Upkeep {
  readonly #scrubber: Scrubber
  readonly #watch: StateWatch
  readonly #addressReports: AddressReports

  constructor(config: NodeConfig, parts: UpkeepParts) {
    const { clock, directory, channels, logger, members, replica } = parts
    const { clusterId } = directory.identity
    const scrubber = new Scrubber(
      {
        directory,
        clock,
        logger,
        snapshot: () => replica.lastCheckpoint(),
        failed: (error) => replica.fail(error),
      },
      config,
    )
    this.#scrubber = scrubber
    this.#watch = new StateWatch(
      {
        digests: replica.digests,
        members,
        clock,
        logger,
        async ask(id) {
          const answer = await channels.ask(clusterMethods().StateDigests, {}, id, ASK_MS)
          const ours = Buffer.from(answer.clusterId).equals(clusterId) && answer.id === id
          return ours ? answer.digests : []
        },
        intervalMs: config.compareStatesMs,
      },
      { damaged: (error) => replica.fail(error), suspicious: () => scrubber.soon() },
    )
    this.#addressReports = new AddressReports(config, parts)
  }

  /** Describes a divergence between the nodes' states; undefined if none is known. */
  get alarm(): string | undefined {
    return this.#watch.alarm
  }

  start(): void {
    this.#scrubber.start()
    this.#watch.start()
    this.#addressReports.start()
  }

  /** Resolves once the scrubber has stopped reading. */
  async stop(): Promise<void> {
    this.#watch.stop()
    this.#addressReports.stop()
    await this.#scrubber.stop()
  }
}

/**
 * Gets the cluster to record the new addresses of members that have moved. Every node connected to such a member
 * reports it to the leader, because the leader may not find them all if several move at the same time. Reports are
 * repeated until the recorded addresses are correct.
 */
class AddressReports {
  readonly #config: NodeConfig
  readonly #parts: UpkeepParts
  #timer: Timer | undefined
  #stopped = false

  constructor(config: NodeConfig, parts: UpkeepParts) {
    this.#config = config
    this.#parts = parts
  }

  start(): void {
    this.#timer = this.#parts.clock.after(this.#config.electionMs, () => {
      // A report that is refused or lost is retried in the next round.
      void this.#report()
        .catch(() => undefined)
        .then(() => {
          if (!this.#stopped) this.start()
        })
    })
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  async #report(): Promise<void> {
    const { channels, logger, replica } = this.#parts
    const changes = replica.addresses.updates()
    const leader = replica.leaderHint()
    if (changes.length === 0 || leader === undefined) return
    const request = { changes, force: false }
    if (leader.id !== this.#config.id) {
      await channels.ask(membersMethod, request, leader.id, ASK_MS)
    } else if ((await replica.memberChanges.change(request)) === undefined) {
      const moved = Object.fromEntries(changes.map((change) => [change.id, change.peerAddress]))
      logger.info({ moved }, 'recorded new member addresses')
    }
  }
}

/** `Cluster.StateDigests`: returns the state hashes for other nodes to compare with theirs. */
export function digestsHandler(
  id: string,
  clusterId: Uint8Array,
  digests: StateDigests,
): handleUnaryCall<object, StateDigestsResponse> {
  return (_call, callback) => callback(null, { id, clusterId, digests: digests.list })
}
