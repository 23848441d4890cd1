import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import {
  commandSize,
  encodeCommand,
  loggedCommand,
  withAddress,
  withUser,
} from '../../src/wire/log/command.ts'
import { withTag } from '../../src/wire/log/write-tag.ts'
import { command } from './values.ts'

const UNKNOWN_FIELD = Buffer.of(0xf8, 0x7f, 1)

describe('a logged command', () => {
  it('has its tag, user and address, and no unknown fields', async () => {
    const text = fc.constantFrom(undefined, '', 'root', '€'.repeat(50))
    const tags = fc.constantFrom(undefined, { term: 1, origin: 2 ** 40, sequence: 3 })
    const cases = await fc.sample(fc.tuple(command, text, text, tags), { seed: 1, numRuns: 200 })
    for (const [write, user, address, tag] of cases) {
      const encoded = encodeCommand(write)
      const audited = withAddress(withUser(encoded, user), address)
      const wanted = tag === undefined ? audited : withTag(audited, tag)
      for (const original of [undefined, encoded, Buffer.concat([encoded, UNKNOWN_FIELD])])
        assert.deepEqual(loggedCommand(write, commandSize(write), original, { user, address, tag }), wanted)
    }
  })
})
