import type { Step } from '../../wire/keys/operations.ts'
import { isSingleKey, type KeyRange } from '../../wire/keys/range.ts'
import { EncodedEntries, type ReadRequest, type ReadResponse } from '../../wire/keys/reads.ts'
import type { Access } from './sketch.ts'
import type { KeyVisitor } from '../../wire/commands/definition.ts'
import { type Operation, definitionOf } from '../../wire/commands/table.ts'

/** Longer keys and prefixes are truncated. */
export const MAX_KEY_BYTES = 256

/** How a request uses one key, or one range. */
export interface KeyUse {
  readonly key: Uint8Array
  /** True if `key` is the common prefix of a range. */
  readonly isPrefix: boolean
  readonly access: Access
  /** The size of the values. */
  readonly bytes: number
}

/** The keys of a request. It may have thousands, so they are only described on demand. */
export interface KeyUses {
  readonly length: number
  at(index: number): KeyUse | undefined
}

export function usesOfRead({ keys, range }: ReadRequest, response?: ReadResponse): KeyUses {
  const entries = response?.entries ?? []
  const isEncoded = entries instanceof EncodedEntries
  if (range !== undefined) return [rangeUse(range, 'read', isEncoded ? entries.size : 0)]
  if (keys.length === 1) return [keyUse(keys[0]!, 'read', isEncoded ? 0 : entries[0]?.value.length)]
  return lazily(keys, (key, i) => keyUse(key, 'read', isEncoded ? 0 : entries[i]?.value.length))
}

/** @param succeeded false if the conditions of a transaction did not hold */
export function usesOfWrite(operation: Operation, succeeded = true): KeyUses {
  // These two may have thousands of keys, and only one branch of a transaction runs.
  if (operation.type === 'putMany')
    return lazily(operation.puts, ({ key, value }) => keyUse(key, 'write', value.length))
  if (operation.type === 'transaction') {
    const steps = succeeded ? operation.then : operation.otherwise
    if (steps.length > 0) return lazily(steps, stepUse)
    return lazily(operation.conditions, (condition) => rangeUse(condition, 'read', 0))
  }
  const collector = new UseCollector()
  definitionOf(operation).visit(operation, collector)
  return collector.uses
}

class UseCollector implements KeyVisitor {
  readonly uses: KeyUse[] = []

  read(key: Uint8Array): void {
    this.uses.push(keyUse(key, 'read'))
  }

  readRange(range: KeyRange): void {
    this.uses.push(rangeUse(range, 'read', 0))
  }

  put(key: Uint8Array, valueBytes: number): void {
    // A key that is read and then written counts once.
    if (this.uses.at(-1)?.key === key) this.uses.pop()
    this.uses.push(keyUse(key, 'write', valueBytes))
  }

  delete(key: Uint8Array): void {
    this.put(key, 0)
  }

  deleteRange(range: KeyRange): void {
    this.uses.push(rangeUse(range, 'write', 0))
  }

  grantLease(): void {}
  revokeLease(): void {}
  shareLease(): void {}
}

/** A nested transaction is represented by its first step. */
function stepUse(step: Step): KeyUse | undefined {
  switch (step.type) {
    case 'put':
      return keyUse(step.key, 'write', step.value.length)
    case 'delete':
      return rangeUse(step, 'write', 0)
    case 'range':
      return rangeUse(step, 'read', 0)
    case 'transaction':
      return step.then[0] && stepUse(step.then[0])
    default:
      return step satisfies never
  }
}

function lazily<Item>(
  items: readonly Item[],
  use: (item: Item, index: number) => KeyUse | undefined,
): KeyUses {
  return { length: items.length, at: (i) => (i < items.length ? use(items[i]!, i) : undefined) }
}

function keyUse(key: Uint8Array, access: Access, bytes = 0): KeyUse {
  return { key, isPrefix: false, access, bytes }
}

function rangeUse(range: KeyRange, access: 'read' | 'write', bytes: number): KeyUse {
  const { from } = range
  if (isSingleKey(range)) return keyUse(from, access, bytes)
  // A later page of a list starts right after a key, which is that key followed by a zero.
  const reading = from.length > 1 && from.at(-1) === 0 ? 'page' : 'list'
  return { key: prefixOf(range), isPrefix: true, access: access === 'read' ? reading : access, bytes }
}

/** The longest prefix that all keys in a range share. All pages of a list have the same one. */
function prefixOf({ from, to }: KeyRange): Uint8Array {
  if (to === undefined) return from.subarray(0, 0)
  let length = 0
  while (length < from.length && from[length] === to[length]) length++
  const endsPrefix = length === to.length - 1 && from[length] === to[length]! - 1
  return from.subarray(0, endsPrefix ? length + 1 : length)
}
