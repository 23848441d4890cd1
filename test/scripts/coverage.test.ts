import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Catcher } from '../../campaigns/mutants/mutant.ts'
import { SourceLocator } from '../../campaigns/mutants/source-locator.ts'
import { MUTANTS } from '../../campaigns/mutants/table.ts'
import { filesOf, git } from '../../scripts/checks/change.mjs'
import { Coverage, matcherOf } from '../../scripts/checks/coverage.mjs'
import { isCode } from '../../scripts/checks/imports.mjs'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { PATHS } from '../../scripts/checks/paths.mjs'
import { CHECKS } from '../../scripts/checks/table.mjs'
import { isSelected } from '../../scripts/lib/suites.mjs'

const FILES = filesOf(ROOT)
const TRACKED = git(ROOT, ['ls-files', '-z'])?.split('\0').filter(Boolean) ?? FILES

/** These cover all of `src`, so they do not show that anyone chose checks for a directory. */
const GENERAL = ['test', 'slow', 'released-interfaces', 'verify']

const coverage = new Coverage(ROOT)
const known = new Map<string, string[]>()

function namesFor(file: string): string[] {
  if (!known.has(file))
    known.set(
      file,
      [...coverage.checksFor([file]).keys()].map(({ name }) => name),
    )
  return [...known.get(file)!]
}

const hasOnly = (names: string[]) => (file: string) => namesFor(file).every((name) => names.includes(name))

function assertNone(problems: readonly string[]): void {
  assert.equal(problems.length, 0, `update scripts/checks/paths.mjs for:\n${problems.join('\n')}`)
}

/** The checks whose commands run a test file. */
function runnersOf(file: string): string[] {
  const runners = CHECKS.filter(({ name, command }) => {
    if (name === 'docker') return file.startsWith('test/docker/')
    // It repeats the tests of other checks, and is selected by the adapter's paths.
    if (name === 'grpc-js-library') return false
    const args = command.split('npm test')[1]?.split(' ')
    return (
      args &&
      isSelected(file, { paths: args.filter((arg) => arg.includes('/')), slow: args.includes('--slow') })
    )
  })
  assert.ok(runners.length > 0, `no check runs ${file}`)
  return runners.map(({ name }) => name)
}

function checksOf(catcher: Catcher): string[] {
  switch (catcher.kind) {
    case 'tests':
      return catcher.files.flatMap(runnersOf)
    case 'model':
      return ['test']
    case 'simulation':
      return [catcher.leaseHolders ? 'sim-leases' : 'sim-core']
    case 'swarm':
      return ['sim']
    case 'recovery':
      return [catcher.faults.includes('lagging-successor') ? 'sim-lagging-leader' : 'sim-recovery']
    case 'self-repair':
      return ['sim-self-repair']
  }
}

describe('the paths of the checks', () => {
  it('are listed for every check, and each pattern matches a file', () => {
    assert.deepEqual(
      Object.keys(PATHS),
      CHECKS.map(({ name }) => name),
    )
    const patterns = [...new Set(Object.values(PATHS).flat())]
    assertNone(patterns.filter((pattern) => !FILES.some(matcherOf([pattern.replace(/^!/, '')]))))
  })

  it('cover every tracked file, with more than lint and formatting', () => {
    const lintSettings = ['.prettierignore', '.prettierrc.json', 'eslint.config.js']
    assertNone(TRACKED.filter((file) => hasOnly(lintSettings.includes(file) ? [] : ['verify'])(file)))
  })

  it('have all code verified', () => {
    assertNone(TRACKED.filter((file) => isCode(file) && !namesFor(file).includes('verify')))
  })

  it('select the mutants campaign for every test that catches a mutant', () => {
    const catchers = MUTANTS.flatMap(({ caughtBy }) => (caughtBy.kind === 'tests' ? caughtBy.files : []))
    assertNone(catchers.filter((file) => !namesFor(file).includes('mutants')))
  })

  it('cover every file of the product with a check that was chosen for it', () => {
    assertNone(TRACKED.filter(matcherOf(['src/', 'protos/', 'deploy/', 'docker/'])).filter(hasOnly(GENERAL)))
  })

  it('have no catch-all that would hide a new directory', () => {
    assert.deepEqual(namesFor('Makefile'), [])
    assert.deepEqual(namesFor('unheard-of/main.ts'), ['verify'])
    assert.deepEqual(namesFor('src/unheard-of/main.ts').sort(), GENERAL.toSorted())
  })

  it('cover the tests and the campaign that a check runs', () => {
    const tests = FILES.filter(matcherOf(['test/**/*.test.ts', 'examples/**/*.test.ts']))
    assertNone(tests.filter((file) => runnersOf(file).some((name) => !namesFor(file).includes(name))))
    for (const { name, command } of CHECKS) {
      const [, campaign] = /campaign -- (\S+)/.exec(command) ?? []
      if (campaign !== undefined) assert.ok(namesFor(`campaigns/${campaign}/main.ts`).includes(name), name)
    }
  })

  it("select each mutant's catcher, and the mutants campaign, for the files that it changes", () => {
    const locator = new SourceLocator(ROOT)
    const missing = MUTANTS.flatMap(({ name, edits, caughtBy }) =>
      [...locator.edit(edits).keys()].flatMap((file) =>
        ['mutants', ...checksOf(caughtBy)]
          .filter((check) => !namesFor(file).includes(check))
          .map((check) => `${file}, where ${check} catches ${name}`),
      ),
    )
    assertNone(missing)
  })

  for (const [file, wanted, unwanted] of [
    ['Dockerfile', 'docker', 'sim'],
    ['src/console/ui/pages.ts', 'browser', 'sim'],
    ['spec/balsa.pml', 'spec', 'test'],
    ['src/raft/leader.ts', 'spec', 'browser'],
    ['src/raft/README.md', 'site', 'spec'],
    ['test/docker/new.test.ts', 'docker', 'test'],
    // No pattern of the campaign matches this; it is imported.
    ['campaigns/sim/scenario.ts', 'mutants', 'browser'],
  ] as const) {
    it(`select ${wanted} for ${file}, but not ${unwanted}`, () => {
      assert.deepEqual(
        namesFor(file).filter((name) => name === wanted || name === unwanted),
        [wanted],
      )
    })
  }
})
