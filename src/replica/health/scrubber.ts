import type { Logger } from 'pino'
import type { Clock, Timer } from '../../common/clock.ts'
import { StopError } from '../../common/errors.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import { verifySnapshot } from '../../storage/snapshot/builder.ts'
import type { Pace } from '../../storage/disk.ts'

export interface ScrubSettings {
  /** The delay between the end of one pass and the start of the next, in milliseconds. */
  readonly scrubIntervalMs: number
  /** The maximum number of bytes to read per second. 0 disables scrubbing. */
  readonly scrubBytesPerSecond: number
}

export interface ScrubberDeps {
  readonly directory: DataDirectory
  readonly verifyLog: (pace: Pace) => Promise<void>
  /** Returns a view of the last checkpoint, or undefined if there is none yet. */
  readonly snapshot: () => Promise<StateSnapshot | undefined>
  readonly clock: Clock
  readonly logger: Logger
  /** Called if data is damaged or unreadable. The node must stop. */
  readonly failed: (error: StopError) => void
}

/** The delay between startup and the first pass. */
const FIRST_PASS_MS = 60_000

/** The maximum delay before an interrupted pass is retried. */
const RETRY_MS = 600_000

/** The maximum number of bytes to read before yielding to the event loop. */
const TURN_BYTES = 256 * 1024

/** Thrown to end a pass early. */
class InterruptedError extends Error {}

/**
 * Slowly rereads everything on disk while the node runs. It verifies whatever a start does: the files, the chain of log
 * entries, every state record, and the hash of all records. This finds damage to rarely read data while other nodes
 * still have good copies.
 */
export class Scrubber {
  readonly #deps: ScrubberDeps
  readonly #settings: ScrubSettings
  #timer: Timer | undefined
  #wake: (() => void) | undefined
  #pass: Promise<void> | undefined
  #stopped = false
  /** The earliest time at which the bytes read so far are within the rate limit. */
  #resumeAt = 0
  #turnBytes = 0

  constructor(deps: ScrubberDeps, settings: ScrubSettings) {
    this.#deps = deps
    this.#settings = settings
  }

  start(): void {
    this.#schedule(Math.min(FIRST_PASS_MS, this.#settings.scrubIntervalMs))
  }

  /** Starts a pass now, unless one is running. Use this when damage is suspected. */
  scrubNow(): void {
    if (this.#pass === undefined) this.#schedule(0)
  }

  /** Resolves once reading has stopped. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.#timer?.cancel()
    this.#wake?.()
    await this.#pass
  }

  #schedule(milliseconds: number): void {
    this.#timer?.cancel()
    if (this.#stopped || this.#settings.scrubBytesPerSecond === 0) return
    this.#timer = this.#deps.clock.after(milliseconds, () => {
      this.#pass = this.#run().then((isComplete) => {
        this.#pass = undefined
        const { scrubIntervalMs } = this.#settings
        this.#schedule(isComplete ? scrubIntervalMs : Math.min(RETRY_MS, scrubIntervalMs))
      })
    })
  }

  /** Returns false if the pass was cut short. */
  async #run(): Promise<boolean> {
    const { clock, directory, logger, failed } = this.#deps
    const startedAt = clock.now()
    this.#resumeAt = startedAt
    try {
      const bytes = await this.#scrub()
      // If this fails, a later start merely verifies more than it has to.
      await directory.crashes?.reset().catch(() => {})
      logger.info({ bytes, milliseconds: Math.round(clock.now() - startedAt) }, 'scrubbing found no damage')
      return true
    } catch (error) {
      if (error instanceof InterruptedError || this.#stopped) return false
      if (!(error instanceof StopError)) throw error
      logger.error({ err: error }, 'scrubbing found damage')
      this.#stopped = true
      failed(error)
      return false
    }
  }

  async #scrub(): Promise<number> {
    const { directory } = this.#deps
    const { stateStore } = directory
    let bytes = 0
    const pace = async (bytesRead: number): Promise<void> => {
      bytes += bytesRead
      await this.#pace(bytesRead)
    }
    await this.#deps.verifyLog(pace)
    await directory.verifySmallFiles?.()
    try {
      await stateStore.verifyFiles?.(pace)
      const snapshot = await this.#deps.snapshot()
      if (snapshot === undefined) return bytes
      try {
        await verifySnapshot(snapshot, directory.path, async (bytesRead) => {
          if (snapshot.blocksReclaim) throw new InterruptedError()
          await pace(bytesRead)
        })
      } finally {
        await snapshot.close()
      }
    } catch (error) {
      // A snapshot has replaced the state in the meantime.
      if (directory.stateStore !== stateStore) throw new InterruptedError()
      throw error
    }
    return bytes
  }

  /** Throttles reading: waits for as long as `bytes` should take at the configured rate. */
  async #pace(bytes: number): Promise<void> {
    const { clock } = this.#deps
    if (this.#stopped) throw new InterruptedError()
    this.#resumeAt =
      Math.max(this.#resumeAt, clock.now()) + (bytes / this.#settings.scrubBytesPerSecond) * 1000
    this.#turnBytes += bytes
    if (this.#turnBytes < TURN_BYTES) return
    this.#turnBytes = 0
    await new Promise<void>((resolve) => {
      const timer = clock.after(Math.max(0, this.#resumeAt - clock.now()), resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#wake = undefined
    if (this.#stopped) throw new InterruptedError()
  }
}
