import type { Logger } from 'pino'
import type { DataAlarm } from '../health/findings.ts'
import type { Clock, Timer } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { Scrubber } from '../replica/health/scrubber.ts'
import { StateChecker } from '../replica/health/state-checker.ts'
import type { Members } from '../replica/membership/members.ts'
import type { Replica } from '../replica/replica.ts'
import type { PeerChannels } from '../requests/peer-channels.ts'
import type { DataDirectory } from '../storage/data-directory.ts'
import { clusterMethods } from '../wire/proto.ts'
import { membersMethod } from '../wire/services.ts'

/** The timeout for a request to another node, in milliseconds. */
const REQUEST_TIMEOUT_MS = 2000

export interface BackgroundTasksDeps {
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
export class BackgroundTasks {
  readonly #scrubber: Scrubber
  readonly #stateChecker: StateChecker
  readonly #addressReporter: AddressReporter

  constructor(config: NodeConfig, deps: BackgroundTasksDeps) {
    const { clock, directory, channels, logger, members, replica } = deps
    const { clusterId } = directory.identity
    const scrubber = new Scrubber(
      {
        directory,
        clock,
        logger,
        verifyLog: (pace) => replica.verifyLog(pace),
        snapshot: () => replica.lastCheckpoint(),
        failed: (error) => replica.fail(error),
      },
      config,
    )
    this.#scrubber = scrubber
    this.#stateChecker = new StateChecker(
      {
        digests: replica.digests,
        members,
        clock,
        logger,
        async fetchDigests(id) {
          const response = await channels.invoke(clusterMethods().StateDigests, {}, id, REQUEST_TIMEOUT_MS)
          const isExpectedNode = Buffer.from(response.clusterId).equals(clusterId) && response.id === id
          return isExpectedNode ? response.digests : []
        },
        intervalMs: config.compareStatesMs,
      },
      { damaged: (error) => replica.fail(error), suspicious: () => scrubber.scrubNow() },
    )
    this.#addressReporter = new AddressReporter(config, deps)
  }

  /** Describes a divergence between the nodes' states; undefined if none is known. */
  get alarm(): DataAlarm | undefined {
    return this.#stateChecker.alarm
  }

  start(): void {
    this.#scrubber.start()
    this.#stateChecker.start()
    this.#addressReporter.start()
  }

  /** Resolves once the scrubber has stopped reading. */
  async stop(): Promise<void> {
    this.#stateChecker.stop()
    this.#addressReporter.stop()
    await this.#scrubber.stop()
  }
}

/**
 * Gets the cluster to record the new addresses of members that have moved. Every node connected to such a member
 * reports it to the leader, because the leader may not find them all if several move at the same time. Reports are
 * repeated until the recorded addresses are correct.
 */
class AddressReporter {
  readonly #config: NodeConfig
  readonly #deps: BackgroundTasksDeps
  #timer: Timer | undefined
  #stopped = false

  constructor(config: NodeConfig, deps: BackgroundTasksDeps) {
    this.#config = config
    this.#deps = deps
  }

  start(): void {
    this.#timer = this.#deps.clock.after(this.#config.electionMs, () => {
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
    const { channels, logger, replica } = this.#deps
    const changes = replica.addresses.updates()
    const leader = replica.leaderHint()
    if (changes.length === 0 || leader === undefined) return
    const request = { changes, force: false }
    if (leader.id !== this.#config.id) {
      await channels.invoke(membersMethod, request, leader.id, REQUEST_TIMEOUT_MS)
    } else if ((await replica.memberChanges.change(request)) === undefined) {
      const moved = Object.fromEntries(changes.map((change) => [change.id, change.peerAddress]))
      logger.info({ moved }, 'recorded new member addresses')
    }
  }
}
