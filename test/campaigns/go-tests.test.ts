import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { runGoTests } from '../../campaigns/compat/go-tests.ts'
import { Checks } from '../../campaigns/compat/suite.ts'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** In the format of `-test.v=test2json`. */
const OUTPUT = [
  '\x16=== RUN   TestPut',
  '\x16--- PASS: TestPut (0.01s)',
  '\x16=== RUN   TestHash',
  '    hash_test.go:44: needs several members',
  'a log line from another goroutine',
  '\x16--- SKIP: TestHash (0.00s)',
  '\x16=== RUN   TestWatch',
  '    watch_test.go:9: the server is too old',
  '\x16--- SKIP: TestWatch (0.00s)',
]

describe('runGoTests', needs('posix', program('cat')), () => {
  it('names the tests that skip themselves, and fails those without an allowed reason', async (t) => {
    const folder = temporaryDirectory()
    const program = join(folder, 'example.test')
    writeFileSync(join(folder, 'output'), OUTPUT.join('\n'))
    writeFileSync(program, '#!/bin/sh\ncat output\n', { mode: 0o755 })
    const log = t.mock.method(console, 'log', () => {})
    const checks = new Checks({ TestWatch: 'a known difference must still run' })

    await runGoTests(checks, { program, folder, only: '.', allowedSkips: ['needs several members'] })

    assert.deepEqual(log.mock.calls.flatMap((call): unknown[] => call.arguments).slice(1), [
      'ok    TestPut',
      'n/a   TestHash: needs several members',
      `failed: TestWatch skipped itself: ${OUTPUT.slice(-4, -1).join('\n').slice(1)}\n`,
    ])
    assert.deepEqual([checks.passed, checks.failed], [1, 1])
  })
})
