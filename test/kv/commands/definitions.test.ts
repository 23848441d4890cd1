import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { takesSpace } from '../../../src/kv/commands/admission.ts'
import type { CommandRules } from '../../../src/kv/commands/rules.ts'
import type { Writes } from '../../../src/kv/writes.ts'
import { type AnyCommand, COMMANDS } from '../../../src/wire/commands/table.ts'
import { isPlainPut, mayBeFast } from '../../../src/wire/exchange/fast-writes.ts'
import type { Operation } from '../../../src/wire/types.ts'
import { RandomOperations } from './random-operations.ts'

type IsComplete<T> = T extends Required<T> ? true : false
type AllTrue<Checks extends true[]> = Checks

/** Does not compile if a rule becomes optional, or if a command can put a key without the quota. */
export type Guarantees = AllTrue<
  [
    IsComplete<AnyCommand>,
    IsComplete<CommandRules<Operation>>,
    'put' extends keyof Writes['keys'] ? false : true,
  ]
>

describe('the definitions of commands', () => {
  const commands = Object.values(COMMANDS)

  it('have distinct field numbers and methods', () => {
    assert.equal(new Set(commands.map(({ field }) => field)).size, commands.length)
    assert.equal(new Set(commands.map(({ method }) => method)).size, commands.length)
  })

  it('have one shape', () => {
    for (const command of commands) assert.deepEqual(Object.keys(command), Object.keys(COMMANDS.put))
  })

  it('make the rejection of a fast write by a quota final', () => {
    const random = new RandomOperations('fast')
    const fastPuts = Array.from({ length: 500 }, () => random.next())
      .filter(mayBeFast)
      .filter(takesSpace)
    assert.ok(fastPuts.length > 0 && fastPuts.every(isPlainPut))
  })
})
