import { message, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition, ResponseWith } from './definition.ts'

/** Discards the history before a revision. */
export interface CompactOperation {
  readonly type: 'compact'
  readonly revision: number
}

const COMPACT: LeveledFields<CompactOperation> = { type: 'compact', revision: [1, uint, Level.First] }

export const compactRequest = commandRequest<CompactOperation>(COMPACT, 2)

export const compactResponse: ResponseWith<'revision'> = message({ revision: [1, uint] })

export const compactCommand: CommandDefinition<CompactOperation, 'Compact'> = {
  field: 8,
  level: Level.First,
  encoding: leveled<CompactOperation>(COMPACT),
  method: 'Compact',
  request: compactRequest,
  response: compactResponse,
  hookName: 'compact',
  adminOnly: true,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: () => 0,
  visit() {},
}
