import { randomBytes } from 'node:crypto'
import { statfsSync } from 'node:fs'
import { join } from 'node:path'
import { ResourceExhaustedError, type BalsaClient, type NodeDisk } from '../../src/index.ts'
import { SmallDisk } from '../../test/cluster/support/small-disk.ts'
import { TestCluster, type TestNode } from '../../test/support/cluster.ts'
import { Rng } from '../sim/engine/rng.ts'

export interface Flags {
  readonly gigabytes: number
  readonly kills: number
  readonly diskMib: number
  readonly seed: number
}

const MIB = 2 ** 20

/** For each kind of key: the count, the value size and the percentage of writes. */
const KINDS = [
  { name: 'large', keys: 20, bytes: 1_000_000, share: 10 },
  { name: 'medium', keys: 100, bytes: 20_000, share: 30 },
  { name: 'small', keys: 2000, bytes: 500, share: 60 },
]

const IN_FLIGHT = 16

const NODE_FLAGS = {
  '--history-revisions': '100',
  '--history-ms': '1000',
  '--max-history-bytes': '64MiB',
  '--min-free-bytes': '128MiB',
  '--log-level': 'warn',
}

/** The state may take this multiple of the live size, plus a margin for tables that are being written. */
const UNDER_LOAD = { times: 3, moreBytes: 64 * MIB }
const AT_REST = { times: 2, moreBytes: 8 * MIB }

/**
 * One compaction can drop most of the history, whose space is then reclaimed in the background. So under load, the state
 * is compared with the largest live size within this time.
 */
const RECLAIM_MS = 2000

/** At rest, space must be reclaimed within this time. */
const REST_MS = 60_000

const SAMPLE_MS = 500
const PROGRESS_MS = 10_000

/** Runs the campaign and returns the problems found. */
export async function measure(flags: Flags): Promise<string[]> {
  using disk = new SmallDisk(flags.diskMib)
  await using cluster = await TestCluster.create({ nodes: 1, flags: NODE_FLAGS })
  const [node] = cluster.nodes as [TestNode]
  const run = new Run(flags, cluster, () => node.start({ '--data': join(disk.path, 'n1') }))
  let minFreeBytes = Infinity
  const sampler = setInterval(() => {
    const { bavail, bsize } = statfsSync(disk.path)
    minFreeBytes = Math.min(minFreeBytes, bavail * bsize)
  }, 20)
  try {
    await run.load()
    await run.rest()
    await run.fillAndEmpty()
  } catch (error) {
    run.problems.push(
      `${String(error)}; the node's log ends with: ${node.log.slice(-2000).replaceAll('\n', ' ')}`,
    )
  }
  clearInterval(sampler)
  console.log(`free space never fell below ${(minFreeBytes / MIB).toFixed(0)} MiB`)
  return run.problems
}

class Run {
  readonly problems: string[] = []
  readonly #flags: Flags
  readonly #cluster: TestCluster
  readonly #node: TestNode
  readonly #start: () => void
  readonly #client: BalsaClient
  readonly #rng: Rng
  /** Each key's possible values: the last acknowledged one, and later ones with an unknown outcome. */
  readonly #expected = new Map<string, Buffer[]>()
  readonly #busy = new Set<string>()
  #written = 0

  constructor(flags: Flags, cluster: TestCluster, start: () => void) {
    this.#flags = flags
    this.#cluster = cluster
    this.#node = cluster.nodes[0]!
    this.#start = start
    this.#client = cluster.client({ timeoutMs: 60_000 })
    this.#rng = Rng.of(flags.seed, 'disk space')
  }

  /** Writes to a few keys, and kills the node occasionally. */
  async load(): Promise<void> {
    await this.#serve()
    const startedAt = performance.now()
    const seconds = (): number => (performance.now() - startedAt) / 1000
    const total = this.#flags.gigabytes * 1e9
    const writers = Array.from({ length: IN_FLIGHT }, async () => {
      while (this.#written < total && this.problems.length === 0) await this.#write()
    })
    let over = false
    const ended = Promise.all(writers).finally(() => (over = true))
    let [kills, worst, said, slowestStart] = [0, 0, 0, 0]
    let recent: { readonly at: number; readonly bytes: number }[] = []
    while (!over) {
      await Promise.race([ended, new Promise((resolve) => setTimeout(resolve, SAMPLE_MS))])
      if (kills < this.#flags.kills && this.#written > (total * (kills + 1)) / (this.#flags.kills + 1)) {
        kills++
        await this.#node.kill()
        slowestStart = Math.max(slowestStart, await this.#serve())
      }
      const found = await this.#disk()
      if (found === undefined) continue
      recent = recent.filter(({ at }) => performance.now() - at < RECLAIM_MS)
      recent.push({ at: performance.now(), bytes: neededBytes(found) })
      const times = ratio(found, UNDER_LOAD, Math.max(...recent.map(({ bytes }) => bytes)))
      worst = Math.max(worst, times)
      if (seconds() * 1000 - said > PROGRESS_MS) {
        said = seconds() * 1000
        console.error(`${gigabytes(this.#written)} in ${seconds().toFixed(0)} s: ${formatDisk(found)}`)
      }
      if (times > UNDER_LOAD.times) this.problems.push(`under load: ${formatDisk(found)}`)
    }
    await ended
    const rate = (this.#written / 1e6 / seconds()).toFixed(0)
    console.log(
      `${gigabytes(this.#written)} written in ${seconds().toFixed(0)} s (${rate} MB/s), ${kills} kills, ` +
        `slowest start ${(slowestStart / 1000).toFixed(1)} s`,
    )
    console.log(
      `under load: at most ${worst.toFixed(2)} times the live size, plus ${UNDER_LOAD.moreBytes / MIB} MiB`,
    )
  }

  /** Starts the node. Resolves to the time it took to serve its first read. */
  async #serve(): Promise<number> {
    const startedAt = performance.now()
    this.#start()
    await this.#client.get('large/0')
    return performance.now() - startedAt
  }

  /** Waits until the space is reclaimed, and checks that nothing was lost. */
  async rest(): Promise<void> {
    const startedAt = performance.now()
    let found = await this.#disk()
    while (found === undefined || ratio(found, AT_REST) > AT_REST.times) {
      if (performance.now() - startedAt > REST_MS) {
        this.problems.push(`after a minute at rest: ${found ? formatDisk(found) : 'no response'}`)
        break
      }
      await new Promise((resolve) => setTimeout(resolve, SAMPLE_MS))
      found = await this.#disk()
    }
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
    console.log(`at rest, after ${seconds} s: ${found ? formatDisk(found) : 'no response'}`)
    let wrong = 0
    for (const [key, values] of this.#expected) {
      const value = (await this.#client.get(key))?.value
      if (value === undefined || !values.some((each) => each.equals(Buffer.from(value).subarray(0, 16))))
        wrong++
    }
    if (wrong > 0) this.problems.push(`${wrong} keys do not have their last acknowledged value`)
  }

  /**
   * Writes until the node refuses. After deletes and a compaction, it must accept writes again without intervention.
   */
  async fillAndEmpty(): Promise<void> {
    const value = randomBytes(1_000_000)
    const keys: string[] = []
    let refusal: unknown
    while (refusal === undefined && keys.length < 4 * this.#flags.diskMib) {
      const key = `filler/${keys.length}`
      keys.push(key)
      await this.#client.put(key, value).catch((error: unknown) => (refusal = error))
    }
    if (!(refusal instanceof ResourceExhaustedError) || !refusal.message.includes('disk space')) {
      this.problems.push(`the disk is not full after ${keys.length} MB: ${String(refusal)}`)
      return
    }
    const startedAt = performance.now()
    for (const key of keys) await this.#client.delete(key)
    const [status] = await this.#cluster.statuses()
    await this.#client.compact(status!.revision!)
    for (;;) {
      const error = await this.#client.put('after', 'x').then(
        () => undefined,
        (cause: unknown) => cause as Error,
      )
      const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
      if (error === undefined) {
        console.log(
          `full after ${keys.length} MB more; writes resumed ${seconds} s after deletes and a compaction`,
        )
        return
      }
      if (performance.now() - startedAt > REST_MS) {
        const found = await this.#disk()
        this.problems.push(
          `still full after ${seconds} s: ${error.message}; ${found ? formatDisk(found) : ''}`,
        )
        return
      }
      await new Promise((resolve) => setTimeout(resolve, SAMPLE_MS))
    }
  }

  async #write(): Promise<void> {
    const rng = this.#rng
    const { name, keys, bytes } = rng.weighted(KINDS, ({ share }) => share)
    const key = `${name}/${rng.below(keys)}`
    if (this.#busy.has(key)) return new Promise((resolve) => setImmediate(resolve))
    this.#busy.add(key)
    const value = Buffer.alloc(bytes, randomBytes(16))
    const mark = value.subarray(0, 16)
    try {
      await this.#client.put(key, value)
      this.#expected.set(key, [Buffer.from(mark)])
      this.#written += bytes
    } catch (error) {
      if (error instanceof ResourceExhaustedError && !error.message.includes('disk space')) return
      if ((error as { outcomeUnknown?: boolean }).outcomeUnknown !== true) this.problems.push(String(error))
      this.#expected.get(key)?.push(Buffer.from(mark))
    } finally {
      this.#busy.delete(key)
    }
  }

  async #disk(): Promise<NodeDisk | undefined> {
    const [status] = await this.#cluster.statuses()
    return status?.disk ?? undefined
  }
}

/** The state's size, less `moreBytes`, as a multiple of the live size. */
function ratio(
  disk: NodeDisk,
  { moreBytes }: { readonly moreBytes: number },
  bytes = neededBytes(disk),
): number {
  return Math.max(0, disk.stateBytes - moreBytes) / bytes
}

/** The size of the keys and their history. */
function neededBytes({ stateSpace }: NodeDisk): number {
  return stateSpace!.liveBytes + stateSpace!.historyBytes
}

function formatDisk({ stateBytes, logBytes, freeBytes, stateSpace }: NodeDisk): string {
  const { liveBytes, historyBytes, reclaimableBytes } = stateSpace!
  const [state, live, history, reclaimable, log, free] = [
    stateBytes,
    liveBytes,
    historyBytes,
    reclaimableBytes,
    logBytes,
    freeBytes,
  ].map((bytes) => `${(bytes / 1e6).toFixed(0)} MB`)
  return `state ${state} (live ${live}, history ${history}, reclaimable ${reclaimable}), log ${log}, free ${free}`
}

function gigabytes(bytes: number): string {
  return `${(bytes / 1e9).toFixed(1)} GB`
}
