import { bool, bytes, message, optional, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import { keyEntry } from '../keys/reads.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition, ResponseWith } from './definition.ts'

export interface DeleteOperation {
  readonly type: 'delete'
  readonly key: Uint8Array
  readonly previous?: boolean | undefined
}

const DELETE: LeveledFields<DeleteOperation> = {
  type: 'delete',
  key: [1, bytes, Level.First],
  previous: [2, bool, Level.First],
}

export const deleteRequest = commandRequest<DeleteOperation>(DELETE, 2)

export const deleteResponse: ResponseWith<'revision' | 'succeeded' | 'current'> = message({
  revision: [1, uint],
  succeeded: [2, bool],
  current: [3, optional(keyEntry)],
})

export const deleteCommand: CommandDefinition<DeleteOperation, 'Delete'> = {
  field: 5,
  level: Level.First,
  encoding: leveled<DeleteOperation>(DELETE),
  method: 'Delete',
  request: deleteRequest,
  response: deleteResponse,
  hookName: 'delete',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: ({ previous }) => !previous,
  requestBytes: ({ key }) => key.length,
  visit({ key, previous }, visitor) {
    if (previous) visitor.read(key)
    visitor.delete(key)
  },
}
