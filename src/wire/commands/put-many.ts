import { type MessageType, list, message, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leaseFieldSize } from '../keys/leases.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import { PAIR, type Put } from '../keys/operations.ts'
import { assertRequestRoom } from '../keys/reads.ts'
import { commandRequest } from '../unary/header.ts'
import { type CommandDefinition, ITEM_OVERHEAD, type ResponseWith } from './definition.ts'

export interface PutManyOperation {
  readonly type: 'putMany'
  readonly puts: readonly Put[]
}

const pair: MessageType<Put> = leveled<Put>(PAIR)

const PUT_MANY: LeveledFields<PutManyOperation> = {
  type: 'putMany',
  puts: [1, list(pair, 'pairs'), Level.First],
}

/** A request has a lower limit on pairs than an entry that is already in the log. */
export const putManyRequest = commandRequest<PutManyOperation>(
  { ...PUT_MANY, puts: [1, list(pair, 'pairs', assertRequestRoom), Level.First] },
  2,
)

export const putManyResponse: ResponseWith<'revision'> = message({ revision: [1, uint] })

export const putManyCommand: CommandDefinition<PutManyOperation, 'PutMany'> = {
  field: 7,
  level: Level.First,
  encoding: leveled<PutManyOperation>(PUT_MANY),
  method: 'PutMany',
  request: putManyRequest,
  response: putManyResponse,
  hookName: 'putMany',
  adminOnly: false,
  isPlainPut: true,
  mayBeFast: ({ puts }) => !puts.some(({ lease }) => lease),
  requestBytes({ puts }) {
    let size = 0
    for (const { key, value, lease = 0n } of puts)
      size += key.length + value.length + ITEM_OVERHEAD + leaseFieldSize(lease)
    return size
  },
  visit({ puts }, visitor) {
    for (const { key, value } of puts) visitor.put(key, value.length)
  },
}
