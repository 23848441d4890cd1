import { bool, bytes, mapped, message, optional, uint, unlessZero } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leaseId } from '../keys/leases.ts'
import { type LeveledFields, leveled, leveledOneOf } from '../encoding/leveled.ts'
import { WireError } from '../encoding/protobuf.ts'
import { keyEntry } from '../keys/reads.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition, ResponseWith } from './definition.ts'

/** The condition of a compare-and-swap. */
export type Expectation =
  | { readonly type: 'value'; readonly value: Uint8Array }
  | { readonly type: 'modRevision'; readonly modRevision: number }
  | { readonly type: 'absent' }

export interface CasOperation {
  readonly type: 'cas'
  readonly key: Uint8Array
  readonly expected: Expectation
  readonly newValue: Uint8Array
  readonly lease?: bigint | undefined
  readonly previous?: boolean | undefined
}

const absence = mapped<boolean, { readonly type: 'absent' }>(
  bool,
  () => true,
  (absent) => {
    if (!absent) throw new WireError('the condition "absent" must be true')
    return { type: 'absent' }
  },
)

const CAS: LeveledFields<CasOperation> = {
  type: 'cas',
  key: [1, bytes, Level.First],
  expected: leveledOneOf<Expectation>(
    {
      value: [2, bytes, Level.First, 'value'],
      modRevision: [3, uint, Level.First, 'modRevision'],
      absent: [4, absence, Level.First],
    },
    { needed: 'a compare-and-swap has no condition' },
  ),
  newValue: [5, bytes, Level.First],
  lease: [6, unlessZero(leaseId), Level.First],
  previous: [7, bool, Level.First],
}

export const compareAndSwapRequest = commandRequest<CasOperation>(CAS, 6)

export const compareAndSwapResponse: ResponseWith<'revision' | 'succeeded' | 'current'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  current: [3, optional(keyEntry)],
})

export const casCommand: CommandDefinition<CasOperation, 'CompareAndSwap'> = {
  field: 6,
  level: Level.First,
  encoding: leveled<CasOperation>(CAS),
  method: 'CompareAndSwap',
  request: compareAndSwapRequest,
  response: compareAndSwapResponse,
  hookName: 'cas',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: ({ key, expected, newValue }) =>
    key.length + newValue.length + (expected.type === 'value' ? expected.value.length : 0),
  visit({ key, newValue }, visitor) {
    visitor.read(key)
    visitor.put(key, newValue.length)
  },
}
