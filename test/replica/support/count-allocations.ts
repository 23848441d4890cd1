import { createRequire } from 'node:module'

/** Allocated bytes, by call site. */
export type Allocations = Record<string, number>

/** Smaller buffers hold no values, and their number depends on timers such as heartbeats. */
const MIN_BYTES = 1024

const BUFFER_ALLOCATORS = ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'concat', 'copyBytesFrom', 'from']
const LEVELDB_READS = ['db_get', 'db_get_sync', 'db_get_many', 'iterator_nextv']

type Allocator = (...args: unknown[]) => unknown

/**
 * Counts the buffers that this process's JavaScript allocates or reads from LevelDB, until `stop` is called. It does not
 * see strings, or the memory that sockets and LevelDB use internally.
 */
export class AllocationCounter {
  readonly #allocations: Allocations = {}
  readonly #undo: (() => void)[] = []
  /** Allocators call each other. */
  readonly #counted = new WeakSet<object>()

  constructor() {
    for (const name of BUFFER_ALLOCATORS) this.#wrap(Buffer, name)
    this.#wrap(Uint8Array, 'from')
    for (const type of [Uint8Array, ArrayBuffer]) {
      this.#wrap(type.prototype, 'slice')
      this.#wrap(globalThis, type.name)
    }
    const require = createRequire(import.meta.url)
    for (const name of LEVELDB_READS) this.#wrap(require('classic-level/binding.js') as object, name)
  }

  stop(): Allocations {
    for (const undo of this.#undo) undo()
    return this.#allocations
  }

  #wrap(owner: object, name: string): void {
    const original = Reflect.get(owner, name) as Allocator
    const count = <Result>(result: Result, [source]: unknown[]): Result => {
      // A view of an existing buffer allocates nothing.
      if (!(source instanceof ArrayBuffer)) this.#add(name, result)
      return result
    }
    const wrapped = new Proxy(original, {
      apply: (target, self, args: unknown[]) => count(Reflect.apply(target, self, args), args),
      construct: (target, args: unknown[]) => count(Reflect.construct(target, args) as object, args),
    })
    Object.assign(owner, { [name]: wrapped })
    this.#undo.push(() => Object.assign(owner, { [name]: original }))
  }

  #add(allocator: string, result: unknown): void {
    if (result instanceof Promise) {
      const add = (settled: unknown): void => this.#add(allocator, settled)
      result.then(add, add)
    } else if (Array.isArray(result)) {
      for (const item of result) this.#add(allocator, item)
    } else if (ArrayBuffer.isView(result) || result instanceof ArrayBuffer) {
      if (result.byteLength < MIN_BYTES || this.#counted.has(result)) return
      this.#counted.add(result)
      const site = [allocator, ...callers()].join(' < ')
      this.#allocations[site] = (this.#allocations[site] ?? 0) + result.byteLength
    }
  }
}

/** The functions that called an allocator. This avoids formatting the stack, which is slow with source maps. */
function callers(): string[] {
  const original: unknown = Reflect.get(Error, 'prepareStackTrace')
  Error.prepareStackTrace = (_error, frames) => frames
  const frames = new Error().stack as unknown as NodeJS.CallSite[]
  Reflect.set(Error, 'prepareStackTrace', original)
  const ownFrames = frames.findIndex((frame) => /^(apply|construct)$/.test(frame.getFunctionName() ?? '')) + 1
  if (ownFrames === 0) return []
  return frames
    .slice(ownFrames, ownFrames + 4)
    .map((frame) => [frame.getTypeName(), frame.getFunctionName() ?? '(anonymous)'].filter(Boolean).join('.'))
}
