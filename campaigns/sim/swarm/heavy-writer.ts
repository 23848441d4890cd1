import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase, STEP_MS } from './late-phase.ts'

const KEY = `${UNTRACKED_PREFIX}heavy`
const LOCK = `${UNTRACKED_PREFIX}kept by `

/** 10 Mbit/s, the manual's minimum. */
const UPLINK_BYTES_PER_MS = 1250

/** Each writer keeps about this much in flight, which its uplink alone would carry in 6 s. */
const IN_FLIGHT_BYTES = 8_000_000

/** Longer than a lock's default TTL. */
const LOAD_MS = 14_000
const SAMPLE_MS = 1000

/** Clients fill narrow links with large writes, while the cluster is healthy. Nobody loses a lock, not even they. */
export class HeavyWriters {
  readonly #world: World
  readonly #rng: Rng
  readonly #phase: LatePhase
  #isWriting = true
  #writes = 0

  constructor(world: World) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'heavy writers')
    this.#phase = new LatePhase(world, 'bystander')
  }

  expectLocksKept(): void {
    this.#world.checked('locks beside heavy writers')
    this.#phase.run(
      () => this.#run(),
      (what) => this.#fail(what),
    )
  }

  async #run(): Promise<void> {
    const [{ events, ids, network }, phase, rng] = [this.#world, this.#phase, this.#rng]
    const hosts = Array.from({ length: rng.pick([1, 1, 3]) }, (_, i) => `uploader${i}`)
    const writers = hosts.map((host) => this.#connect(new Process(host, events)))
    const clients = [this.#connect(phase.process), ...writers]
    const signals: AbortSignal[] = []
    for (const [i, client] of clients.entries())
      signals.push((await phase.retry(() => client.lock(LOCK + i))).signal)

    const usualRates = ids.map((id) => network.uplink(id).bytesPerMs)
    // A lone node sends no entries, so only the writers' links can keep them from writing gigabytes.
    const areWritersNarrow = rng.chance(0.5) || ids.length === 1
    for (const host of [...ids, ...(areWritersNarrow ? hosts : [])])
      network.uplink(host).bytesPerMs = UPLINK_BYTES_PER_MS
    // The manual asks for an uplink that carries one entry to all followers in 2.5 s.
    const maxBytes = Math.min(1_000_000, (2500 * UPLINK_BYTES_PER_MS) / ids.length)
    const value = Buffer.alloc(rng.pick([0.03, 0.3, 1]) * maxBytes)
    phase.begin('large writes', LOAD_MS + STEP_MS)
    const loads = writers.flatMap((writer) =>
      Array.from({ length: IN_FLIGHT_BYTES / value.length }, () => this.#keepWriting(writer, value)),
    )
    // The manual's promise leaves room for one snapshot. With a real log, no follower would need any so soon.
    let maxSnapshots = 0
    for (let ms = 0; ms < LOAD_MS; ms += SAMPLE_MS) {
      await phase.process.sleep(SAMPLE_MS)
      maxSnapshots = Math.max(maxSnapshots, this.#snapshotsInFlight())
    }
    this.#isWriting = false
    await Promise.all(loads)
    for (const { aborted, reason } of signals)
      if (aborted && !this.#world.excuse('two snapshots share the uplink', maxSnapshots > 1))
        this.#fail(`writes of ${value.length} bytes cost a lock: ${String(reason)}`)
    if (this.#writes === 0) this.#fail(`no write of ${value.length} bytes got a response`)
    // The majority may have had the leader's uplink to itself, and each of the others needs it for as long.
    // A single voter commits without its uplink, so only the bytes written limit the backlog of its read replica.
    const sendMs = (this.#writes * value.length * (ids.length - 1)) / UPLINK_BYTES_PER_MS
    phase.begin('catching up after large writes', Math.max(ids.length * LOAD_MS, sendMs) + STEP_MS)
    await this.#awaitCatchUp()
    for (const client of clients) await client.close()
    // Writes that had timed out may have been committed meanwhile, and the usual uplinks are narrower still.
    await this.#awaitCatchUp()
    for (const [i, id] of ids.entries()) network.uplink(id).bytesPerMs = usualRates[i]!
  }

  #awaitCatchUp(): Promise<void> {
    const { invariants, nodes } = this.#world
    const { committedIndex } = invariants
    return this.#phase.until(() =>
      nodes.every(({ replica }) => (replica?.applied.index ?? 0) >= committedIndex),
    )
  }

  #snapshotsInFlight(): number {
    const followers = this.#world.leaderNode?.replica?.core.view().followers ?? []
    return followers.filter(({ state }) => state === 'snapshot').length
  }

  /** The value is only compared with, so that it does not fill the state. */
  async #keepWriting(client: BalsaClient, value: Buffer): Promise<void> {
    while (this.#isWriting) {
      try {
        await client.cas(KEY, { value }, 'replaced')
        this.#writes++
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        await this.#phase.process.sleep(500)
      }
    }
  }

  #connect(process: Process): BalsaClient {
    const { ids, network } = this.#world
    return createClient(process, { network, plan: { timeoutMs: 10_000 } }, ids, this.#rng)
  }

  #fail(what: string): void {
    this.#world.broken('heavy writers', what)
  }
}
