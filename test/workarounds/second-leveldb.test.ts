import assert from 'node:assert/strict'
import { it } from 'node:test'
import { HAS_SECOND_COPY } from '../../src/workarounds/second-leveldb.ts'

it('the lock file installs LevelDB twice', () => {
  assert.ok(HAS_SECOND_COPY)
})
