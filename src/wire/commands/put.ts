import { bool, message, optional, uint, unlessZero } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import { PAIR, type Put } from '../keys/operations.ts'
import { keyEntry } from '../keys/reads.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition, ResponseWith } from './definition.ts'

export interface PutOperation extends Put {
  readonly type: 'put'
  /** Return the entry that the write replaced. */
  readonly previous?: boolean | undefined
  /** If nonzero, the key gets its own new lease with this TTL. */
  readonly ttlMs?: number | undefined
}

const PUT: LeveledFields<PutOperation> = {
  type: 'put',
  ...PAIR,
  previous: [4, bool, Level.First],
  ttlMs: [5, unlessZero(uint), Level.First],
}

export const putRequest = commandRequest<PutOperation>(PUT, 3)

export const putResponse: ResponseWith<'revision' | 'current'> = message({
  revision: [1, uint],
  current: [2, optional(keyEntry)],
})

export const putCommand: CommandDefinition<PutOperation, 'Put'> = {
  field: 4,
  level: Level.First,
  encoding: leveled<PutOperation>(PUT),
  method: 'Put',
  request: putRequest,
  response: putResponse,
  hookName: 'put',
  adminOnly: false,
  isPlainPut: true,
  mayBeFast: ({ previous, ttlMs, lease }) => !(previous || ttlMs || lease),
  requestBytes: ({ key, value }) => key.length + value.length,
  visit({ key, value, previous }, visitor) {
    if (previous) visitor.read(key)
    visitor.put(key, value.length)
  },
}
