import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { check } from '../../src/tools/check/check.ts'
import { appendModel } from '../../src/tools/check/models/append.ts'
import { registerModel } from '../../src/tools/check/models/register.ts'
import { needs } from '../support/needs.ts'
import { HISTORIES, parseAppend, parseJepsen, readRecorded, recorded } from './support/shared.ts'

/** The limit on CPU time for the whole set, including windows. It normally takes well under a second. */
const MAX_SECONDS = 20

describe('third-party histories', needs(HISTORIES), () => {
  it('get the known verdicts and small windows for a register', () => {
    const verdicts = JSON.parse(readRecorded('jepsen-etcd', 'verdicts.json')) as Record<string, boolean>
    const names = recorded('jepsen-etcd', '.log')
    assert.equal(names.length, 60)
    const started = process.cpuUsage()
    for (const name of names) {
      const result = check(parseJepsen(readRecorded('jepsen-etcd', name)), registerModel)
      assert.equal(result.verdict, verdicts[name] ? 'linearizable' : 'violation', name)
      for (const { window } of result.violations) {
        assert.equal(window.minimal, true, name)
        assert.ok(window.operations.length <= 6, `${name}: ${window.operations.length} operations`)
      }
    }
    assert.ok(process.cpuUsage(started).user < MAX_SECONDS * 1_000_000)
  })

  it('get the known verdicts for text values under keys', () => {
    const names = recorded('kv', '.txt')
    assert.equal(names.length, 4)
    for (const name of names) {
      const result = check(parseAppend(readRecorded('kv', name)), appendModel)
      assert.equal(result.verdict, name.includes('-ok') ? 'linearizable' : 'violation', name)
      for (const { window } of result.violations) assert.equal(window.minimal, true, name)
    }
  })
})
