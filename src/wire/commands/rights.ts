import { ACCESS_CHANGE, type AccessChange, accessChange } from '../access/access-control.ts'
import type { Codec } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leveled } from '../encoding/leveled.ts'
import { type CommandOf, NO_SESSION, commandOf } from '../unary/header.ts'
import type { CommandDefinition } from './definition.ts'

/** Changes users and roles. */
export interface AccessControlOperation extends AccessChange {
  readonly type: 'rights'
}

/** An AccessChange. It needs no session, because a retry at worst returns an error. */
export const changeRightsRequest: Codec<CommandOf<AccessControlOperation>> = Object.freeze({
  encode: ({ operation }: CommandOf<AccessControlOperation>) => accessChange.encode(operation),
  decode: (bytes: Uint8Array) => commandOf(NO_SESSION, { type: 'rights', ...accessChange.decode(bytes) }),
})

/** An empty message. */
export const changeRightsResponse: Codec<object> = Object.freeze({
  encode: () => Buffer.alloc(0),
  decode: () => ({}),
})

export const rightsCommand: CommandDefinition<AccessControlOperation, 'ChangeRights'> = {
  field: 12,
  level: Level.First,
  encoding: leveled<AccessControlOperation>({ type: 'rights', ...ACCESS_CHANGE }),
  method: 'ChangeRights',
  request: changeRightsRequest,
  response: changeRightsResponse,
  hookName: 'changeRights',
  adminOnly: true,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: accessChange.sizeOf,
  visit() {},
}
