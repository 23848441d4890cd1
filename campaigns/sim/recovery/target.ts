import { posix } from 'node:path'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { type Base, catalogOf, type Span } from '../../../src/backup/archive/catalog.ts'
import type { Compression } from '../../../src/backup/archive/compression.ts'
import {
  type Content,
  MissingObjectError,
  type ObjectStore,
  type StoredObject,
} from '../../../src/backup/archive/stores/object-store.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import type { Rng } from '../engine/rng.ts'
import type { Process } from '../engine/process.ts'
import { SIMULATED_CIPHER } from './cipher.ts'
import type { RecoveryView } from './views.ts'

/** The archive location of all clusters. No real connection is made to it. */
export const LOCATION = 's3://simulated/archive'
export const NOT_RESPONDING = `${LOCATION} is not responding`

/** Damage spares the first bytes of an object, where it would look like a newer format. */
const FORMAT_BYTES = 20

async function* unchanged(content: Content): AsyncGenerator<Uint8Array> {
  yield* content
}

/** Replaces zlib, whose threads are outside virtual time. */
export const NO_COMPRESSION: Compression = Object.freeze({
  deflate: async (block: Buffer) => block,
  inflate: async (block: Buffer) => block,
  gzip: unchanged,
  gunzip: unchanged,
})

/** A failure of the target that affects one host or all hosts. */
export interface Outage {
  readonly kind: 'away' | 'slow' | 'loses-acks'
  readonly host: string | undefined
}

/** The world, with the checks that the target notifies. */
interface TargetHost extends RecoveryView {
  readonly archives: {
    damaged(dir: string, segment: Span): void
    extendedBackward(dir: string, between: Span): void
  }
  readonly encryption: { readonly identities: readonly string[]; stored(name: string, content: Buffer): void }
}

/** The bucket that holds all archives. A request that was sent takes effect even if its process dies. */
export class Target {
  readonly outages = new Set<Outage>()
  /** The number of requests that an outage has affected. */
  failures = 0
  /** The objects as they were sent. */
  readonly #objects = new Map<string, Buffer>()
  /** For each object that nodes read with a flipped bit, the offset of that byte. */
  readonly #damaged = new Map<string, number>()
  /** The bases that were stored intact, including deleted ones. None is dated later than it was stored. */
  readonly #intactBases: Base[] = []
  readonly #world: TargetHost
  readonly #rng: Rng

  constructor(world: TargetHost, rng: Rng) {
    this.#world = world
    this.#rng = rng
  }

  /** Opens the bucket for a process. */
  open(process: Process, signal?: AbortSignal): ObjectStore {
    let listed = new Map<string, Buffer>()
    const bucket: Bucket = {
      entries: () => (listed = new Map(this.#objects)).entries(),
      get: (name) => this.#get(name),
      set: (name, content) => this.#put(name, content, listed),
      delete: (name) => this.#delete(name),
    }
    return new MemoryStore(bucket, (what, work) => {
      signal?.throwIfAborted()
      return this.#request(process, what, work)
    })
  }

  /** A copy of one archive directory's current contents, without damage. Reading it takes no virtual time. */
  archive(dir: string, identities: readonly string[] = this.#world.encryption.identities): Archive {
    const store = new MemoryStore(new Map(this.#objects), async (_what, work) => work())
    return new Archive(store, dir, { compression: NO_COMPRESSION, cipher: SIMULATED_CIPHER, identities })
  }

  objectsIn(dir: string): Map<string, Buffer> {
    return new Map([...this.#objects].filter(([name]) => posix.dirname(name) === dir))
  }

  isDamaged(name: string): boolean {
    return this.#damaged.has(name)
  }

  hasDamage(dir: string): boolean {
    return [...this.objectsIn(dir).keys()].some((name) => this.#damaged.has(name))
  }

  /** @param listed the objects at the writer's last listing */
  #put(name: string, content: Buffer, listed: ReadonlyMap<string, Buffer>): void {
    const world = this.#world
    this.#objects.set(name, content)
    world.encryption.stored(name, content)
    const { dir, base } = posix.parse(name)
    const isBase = base.startsWith('base-')
    const stored = catalogOf([{ name, bytes: content.length }])
    const [first, second] = isBase ? this.#basesIn(dir) : []
    if (first && second && (first.name === name || (second.name === name && !listed.has(first.name))))
      world.archives.extendedBackward(dir, { first: first.revision, last: second.revision })
    const mayDamage = world.plan.encrypts && world.isInjectingFaults && dir !== ''
    if (mayDamage && this.#rng.chance(isBase ? 0.15 : 0.01)) {
      this.#damaged.set(name, FORMAT_BYTES + this.#rng.below(content.length - FORMAT_BYTES))
      world.count(`target: damaged ${isBase ? 'bases' : 'segments'}`)
      for (const segment of stored.segments) world.archives.damaged(dir, segment)
    } else {
      const nowMs = world.plan.epochMs + world.events.now
      for (const each of stored.bases)
        this.#intactBases.push({ ...each, timeMs: Math.min(each.timeMs, nowMs) })
    }
  }

  #basesIn(dir: string): readonly Base[] {
    return catalogOf(Array.from(this.objectsIn(dir), ([name, { length }]) => ({ name, bytes: length }))).bases
  }

  #get(name: string): Buffer | undefined {
    const content = this.#objects.get(name)
    const at = this.#damaged.get(name)
    if (content === undefined || at === undefined) return content
    const damaged = Buffer.from(content)
    damaged[at] = content[at]! ^ 1
    return damaged
  }

  #delete(name: string): void {
    const { events, plan } = this.#world
    const replaces = (later: Base): boolean =>
      posix.dirname(later.name) === posix.dirname(name) &&
      later.name > name &&
      later.timeMs <= plan.epochMs + events.now - plan.keepMs
    if (posix.basename(name).startsWith('base-') && !this.#intactBases.some(replaces))
      this.#world.broken('archives', `${name} was deleted, although no later base is intact and old enough`)
    this.#objects.delete(name)
  }

  #request<T>(process: Process, what: string, work: () => T): Promise<T> {
    const { events, trace } = this.#world
    const has = (kind: Outage['kind']): boolean =>
      [...this.outages].some((each) => each.kind === kind && (each.host ?? process.name) === process.name)
    const delay = (): number => this.#rng.heavyTailed(has('slow') ? 300 : 3, 1.2, has('slow') ? 5000 : 100)
    return new Promise((resolve, reject) => {
      if (!process.alive) return
      events.after(delay(), () => {
        if (has('away') || has('slow') || has('loses-acks')) this.failures++
        let respond = (): void => reject(new UnavailableError(NOT_RESPONDING))
        if (!has('away')) {
          const result = work()
          trace.note(process.name, () => what)
          const [, change] = /^((?:put|delete) (?:base|changes))-/.exec(what.replace(/\S+\//, '')) ?? []
          if (change !== undefined) this.#world.count(`target: ${change}`)
          if (has('loses-acks') && this.#rng.chance(0.6)) this.#world.count('target: lost acknowledgments')
          else respond = () => resolve(result)
        }
        events.after(delay(), () => process.deliver(respond))
      })
    })
  }
}

/** The part of a `Map` that holds a store's objects. */
interface Bucket {
  entries(): Iterable<[string, Buffer]>
  get(name: string): Buffer | undefined
  set(name: string, content: Buffer): void
  delete(name: string): void
}

/** Executes a request against the bucket. */
type Send = <T>(what: string, work: () => T) => Promise<T>

class MemoryStore implements ObjectStore {
  readonly location = LOCATION
  readonly #objects: Bucket
  readonly #send: Send

  constructor(objects: Bucket, send: Send) {
    this.#objects = objects
    this.#send = send
  }

  async put(name: string, content: Content): Promise<void> {
    const chunks: Uint8Array[] = []
    for await (const chunk of content) chunks.push(chunk)
    await this.#send(`put ${name}`, () => this.#objects.set(name, Buffer.concat(chunks)))
  }

  async *get(name: string): AsyncGenerator<Uint8Array> {
    const content = await this.#send(`get ${name}`, () => this.#objects.get(name))
    if (content === undefined) throw new MissingObjectError(this, name)
    yield content
  }

  list(dir: string): Promise<StoredObject[]> {
    return this.#send(`list ${dir}`, () =>
      [...this.#objects.entries()]
        .filter(([name]) => posix.dirname(name) === (dir || '.'))
        .map(([name, { length }]) => ({ name, bytes: length })),
    )
  }

  directories(): Promise<string[]> {
    return this.#send('list the directories', () => [
      ...new Set(Array.from(this.#objects.entries(), ([name]) => posix.dirname(name))).difference(
        new Set('.'),
      ),
    ])
  }

  async delete(name: string): Promise<void> {
    await this.#send(`delete ${name}`, () => this.#objects.delete(name))
  }
}
