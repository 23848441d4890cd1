import { getHeapStatistics } from 'node:v8'

type ErrorClass = abstract new (...args: never[]) => Error

/** A parser, prepared for fuzzing. */
export interface Target {
  readonly name: string
  /** The paths in `src` whose coverage guides the fuzzer. */
  readonly covers: readonly string[]
  /** True if `run` returns a promise. The fuzzer calls synchronous targets several times faster. */
  readonly isAsync: boolean
  /** Inputs that the parser accepts. */
  seeds(): Uint8Array[] | Promise<Uint8Array[]>
  /** May modify the input. */
  run(input: Buffer): unknown
  /** The errors that the parser is documented to throw. */
  readonly throws: readonly ErrorClass[]
}

/** The fuzzer silently truncates longer seeds. */
export const MAX_INPUT_BYTES = 80 * 1024

/** What one input may allocate: a fixed amount for buffers, and a multiple of its size for decoded objects. */
const BASE_MEMORY_BYTES = 32 * 1024 * 1024
const MEMORY_PER_INPUT_BYTE = 200
/** Inputs take milliseconds. The margin is for loading modules and for garbage collection. */
const MAX_CPU_SECONDS = 3

/** Runs one input. Throws or rejects if the parser throws an undocumented error, or takes too much memory or CPU. */
export function check(target: Target, input: Buffer): Promise<void> | void {
  const limit = usedMemory() + BASE_MEMORY_BYTES + MEMORY_PER_INPUT_BYTE * input.length
  const start = cpuSeconds()
  const checkCost = (): void => {
    const seconds = cpuSeconds() - start
    if (seconds > MAX_CPU_SECONDS)
      throw new Error(`an input of ${input.length} bytes took ${seconds} s of CPU`)
    const excess = usedMemory() - limit
    if (excess > 0)
      throw new Error(`an input of ${input.length} bytes exceeded its memory by ${excess} bytes`)
  }
  const checkError = (error: unknown): void => {
    if (!target.throws.some((type) => error instanceof type)) throw error
    checkCost()
  }
  let result: unknown
  try {
    result = target.run(Buffer.from(input))
  } catch (error) {
    return checkError(error)
  }
  return result instanceof Promise ? result.then(checkCost, checkError) : checkCost()
}

export function cpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

/** Unlike the resident size, this includes buffers that were allocated for a declared length but never filled. */
function usedMemory(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics()
  return heap + buffers
}

/** Unlike a length prefix, a separator stays valid when the fuzzer inserts or deletes bytes. */
const SEPARATOR = Buffer.from('\xfe<>\xfe', 'latin1')

/** Combines the parts of an input, from which a target assembles a file with valid lengths and checksums. */
export function joinParts(...parts: readonly (Uint8Array | string)[]): Buffer {
  return Buffer.concat(parts.flatMap((part) => [SEPARATOR, Buffer.from(part)]).slice(1))
}

/** Returns at least one part. The last one holds whatever exceeds `maxParts`. */
export function splitParts(input: Buffer, maxParts = 16): [Buffer, ...Buffer[]] {
  const end = maxParts > 1 ? input.indexOf(SEPARATOR) : -1
  if (end === -1) return [input]
  return [input.subarray(0, end), ...splitParts(input.subarray(end + SEPARATOR.length), maxParts - 1)]
}

export const EMPTY: Buffer = Buffer.alloc(0)

export async function drain(items: AsyncIterable<unknown>): Promise<void> {
  const iterator = items[Symbol.asyncIterator]()
  while ((await iterator.next()).done !== true);
}
