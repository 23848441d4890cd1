import { MAX_CLOCK_DRIFT } from '../../common/clock.ts'
import { WINDOW_MS } from '../../raft/send-window.ts'
import type { RaftOptions } from '../../raft/state.ts'
import type { NodeConfig } from '../../config/config.ts'
import { bufferBytes } from '../../config/memory-buffers.ts'
import { HEARTBEAT_TICKS } from '../driver.ts'
import type { Configuration } from '../../raft/configuration.ts'
import type { HeldWrites } from '../../raft/voting/votes.ts'
import { configurationCodec } from '../../wire/log/configuration.ts'
import { sealEntries } from '../../wire/log/entry.ts'
import { MIB } from '../../common/units.ts'

/** The maximum size of the entries in one AppendEntries, in bytes. */
const MAX_APPEND_BYTES = 1 * MIB
/** The maximum number of entries in flight to one follower. */
const MAX_IN_FLIGHT_ENTRIES = 65_536
/** The maximum size of the entries passed to the state machine in one batch, in bytes. */
const MAX_APPLY_BYTES = 1 * MIB

/** The length of a tick, in milliseconds. */
export function tickMsOf({ heartbeatMs }: NodeConfig): number {
  return Math.max(1, Math.round(heartbeatMs / HEARTBEAT_TICKS))
}

/** The core options that do not come from the node's config. */
export interface CoreDeps {
  /** The configuration to use until the log contains one. */
  readonly initial: Configuration
  readonly seed: number
  readonly heldWrites: HeldWrites
}

/** Builds the core's options from a node's config. */
export function coreOptions(config: NodeConfig, { initial, seed, heldWrites }: CoreDeps): RaftOptions {
  const tickMs = tickMsOf(config)
  const electionTicks = Math.ceil(config.electionMs / tickMs)
  const heartbeatTicks = Math.max(1, Math.round(config.heartbeatMs / tickMs))
  return {
    id: config.id,
    initialConfiguration: initial,
    electionTicks,
    heartbeatTicks,
    leaseMs: leaseMsOf(electionTicks, tickMs),
    firstElectionTicks: Math.min(2 * heartbeatTicks, electionTicks),
    maxAppendBytes: MAX_APPEND_BYTES,
    maxInFlightBytes: bufferBytes('entriesInFlight', config),
    maxInFlightEntries: MAX_IN_FLIGHT_ENTRIES,
    // Any measured time counts as at least one tick, so a window with a target of one could not grow.
    inFlightTicks: Math.max(2, Math.ceil(WINDOW_MS / tickMs)),
    maxTailBytes: config.logTailBytes,
    maxApplyBytes: MAX_APPLY_BYTES,
    seed,
    seal: sealEntries,
    configurationCodec,
    heldWrites,
  }
}

/**
 * How long a leader can rely on a follower that withholds its vote for `electionTicks`, in milliseconds on the
 * leader's clock. The first tick may come right after the follower's promise, so it does not count.
 */
export function leaseMsOf(electionTicks: number, tickMs: number): number {
  return Math.floor((electionTicks - 1) * tickMs * (1 - MAX_CLOCK_DRIFT))
}
