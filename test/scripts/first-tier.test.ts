import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { filesOf } from '../../scripts/checks/change.mjs'
import { matcherOf } from '../../scripts/checks/patterns.mjs'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { firstTierOf, mutantsOf } from '../../scripts/checks/parts.mjs'
import { commandOf } from '../../scripts/checks/runner.mjs'
import { ELSEWHERE, Subjects } from '../../scripts/checks/subjects.mjs'
import { type Check, findCheck } from '../../scripts/checks/table.mjs'
import { needs, program } from '../support/needs.ts'

const FILES = filesOf(ROOT)

describe('the tests of a subject', () => {
  const subjects = new Subjects(ROOT)

  it('exist for every source file', () => {
    const untested = FILES.filter((file) => file.startsWith('src/') && subjects.testsOf(file).length === 0)
    assert.deepEqual(untested, [], 'add a directory to test, or a row to scripts/checks/subjects.mjs')
  })

  it('have no pattern that matches nothing', () => {
    for (const pattern of ELSEWHERE.flatMap(({ paths, tests }) => [...paths, ...tests]))
      assert.ok(FILES.some(matcherOf([pattern])), pattern)
  })

  for (const [file, wanted, unwanted] of [
    ['src/raft/voting/deleted.ts', 'raft/liveness', 'kv/leases'],
    ['src/transport/grpc-transport.ts', 'transport/grpc-transport.slow', 'transport/peer-process.slow'],
    ['src/common/errors.ts', 'cli/access/access-advice', 'scripts/gate'],
    ['docs/jobs.md', 'docs/configuration', 'docs/tutorial.slow'],
    ['test/transport/peer-process.slow.test.ts', 'transport/peer-process.slow', 'transport/dialer'],
    ['test/support/temporary-directory.ts', 'scripts/gate', 'packages/packages'],
  ] as const)
    it(`of ${file} include ${wanted}, but not ${unwanted}`, () => {
      const found = subjects.testsOf(file)
      assert.deepEqual(
        [wanted, unwanted].filter((name) => found.includes(`test/${name}.test.ts`)),
        [wanted],
      )
    })
})

describe('the first tier', () => {
  /** What npm would receive. */
  function argumentsOf(check: Check): string[] {
    const script = `npm() { printf '%s\\n' "$@"; }; ${commandOf(check)}`
    const words = execFileSync('bash', ['-c', script], { encoding: 'utf8' }).trimEnd().split('\n')
    return words.slice(words.indexOf('--') + 1)
  }

  it('verifies a source file, and runs its tests and its mutants', needs('posix', program('bash')), () => {
    const file = 'src/raft/leader.ts'
    const tier = new Map(firstTierOf([file]).map((check) => [check.name, check]))
    assert.deepEqual(argumentsOf(tier.get('verify')!), [file])
    assert.ok(argumentsOf(tier.get('test')!).includes('test/raft/replication.test.ts'))
    assert.deepEqual(argumentsOf(tier.get('mutants')!), ['mutants', '--changed', file])
    assert.match(tier.get('mutants')!.part!, /^\d\d mutants$/)
  })

  it('runs a changed slow test that the gate leaves to a group', needs('posix', program('bash')), () => {
    const file = 'test/cli/one-address.slow.test.ts'
    const slow = firstTierOf([file]).find(({ name }) => name === 'slow')!
    assert.deepEqual(argumentsOf(slow), ['--slow', file])
  })

  it('runs no mutants for a file that has none', () => {
    assert.deepEqual(mutantsOf(['src/index.ts']), [])
  })

  it('passes any file name on unchanged', needs('posix', program('bash')), () => {
    const files = ["it's $HOME; *.txt", 'SEED.txt']
    assert.deepEqual(firstTierOf([...files, '--fix']).map(argumentsOf), [[...files, './--fix']])
  })

  it('runs a whole check for a very large change', () => {
    assert.deepEqual(firstTierOf(Array.from({ length: 501 }, (_, i) => `${i}.json`)), [findCheck('verify')])
  })
})
