import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { STEPS } from '../../campaigns/kubernetes/steps.ts'
import { filesOf } from '../../scripts/checks/change.mjs'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { type Entry, hasPassed, isInterrupted, readReport, toMarkdown } from '../../scripts/checks/report.mjs'
import { outcomeOf, runStep, skippedOutcome } from '../../scripts/checks/step.mjs'
import { CHECKS, checksOf, GROUPS } from '../../scripts/checks/table.mjs'
import { isSelected, SUITES } from '../../scripts/lib/suites.mjs'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

describe('the table of checks', () => {
  const commands = CHECKS.map(({ command }) => command).join('\n')

  it('has every suite of tests and every Kubernetes step', () => {
    for (const suite of SUITES) assert.ok((commands + read('.ci/docker')).includes(suite.slice(0, -1)), suite)
    const steps = [...commands.matchAll(/kubernetes --only (\S+)/g)].flatMap(([, names]) => names!.split(','))
    assert.deepEqual(['install', ...steps].sort(), STEPS.map(({ name }) => name).sort())
  })

  it('gives every check a group, and every group a check', () => {
    assert.deepEqual([...new Set(CHECKS.map(({ group }) => group))], GROUPS)
  })

  it('runs every test file exactly once, apart from the repetitions with other settings', () => {
    const once = CHECKS.filter(({ name }) => !['grpc-js-library', 'fuzz-decoders'].includes(name))
    const selections = [...once.map(({ command }) => command), 'npm test -- test/docker/'].flatMap(
      (command) => {
        if (!command.startsWith('npm test')) return []
        const [args = '', except] = command.split(' --except ')
        const paths = args.split(' ').filter((arg) => arg.includes('/'))
        return { paths, slow: args.includes('--slow'), except: except?.split(',') }
      },
    )
    const tests = filesOf(ROOT).filter((file) => /^(test|examples)\/.*\.test\.(ts|mjs)$/.test(file))
    const others = tests.filter((file) => selections.filter((it) => isSelected(file, it)).length !== 1)
    assert.deepEqual(others, [])
    for (const path of selections.flatMap(({ paths }) => paths))
      assert.ok(
        tests.some((file) => file.includes(path)),
        path,
      )
  })

  // UPDATE_GOLDEN=1 npm test -- test/scripts/checks writes the table; `npm run fix` aligns it.
  it('is in docs/testing.md', () => {
    const page = read('docs/testing.md')
    const [table] = /(?<=^\| Group +\| Check .*\n.*\n)(\|.*\n)+/m.exec(page)!
    const rows = CHECKS.map(({ group, name, summary, needs }) => {
      const cells = [
        checksOf(group)[0]!.name === name ? `\`${group}\`` : '',
        `\`${name}\``,
        summary,
        needs.join(', '),
      ]
      return `| ${cells.join(' | ')} |\n`
    }).join('')
    if (process.env.UPDATE_GOLDEN === '1')
      writeFileSync(join(ROOT, 'docs/testing.md'), page.replace(table, rows))
    else assert.equal(table.replaceAll(/ +/g, ' '), rows.replaceAll(/ +/g, ' '))
  })

  it('has each group in CONTRIBUTING.md and in the nightly workflow', () => {
    const groups = GROUPS.filter((group) => group !== 'gate')
    assert.deepEqual(read('CONTRIBUTING.md').match(/(?<=^\|.*\| `)\w+(?=` +\|$)/gm), groups)
    const nightly = GROUPS.filter((group) => group !== 'kubernetes')
    assert.ok(read('.github/workflows/nightly.yml').includes(`group: [${nightly.join(', ')}]`))
  })
})

describe('a group', () => {
  const all = (...args: string[]) =>
    spawnSync(process.execPath, [join(ROOT, 'scripts/checks/all.mjs'), ...args], { encoding: 'utf8' })

  it('has only its own checks', () => {
    const dir = temporaryDirectory()
    const names = checksOf('disk').map(({ name }) => name)
    assert.equal(all('--group', 'disk', '--skip', names.join(), '--dir', dir).status, 0)
    assert.deepEqual(
      readReport(dir)!.entries.map(({ name }) => name),
      names,
    )
  })

  it("refuses an unknown name, and another group's check", () => {
    for (const [{ status, stderr }, message] of [
      [all('--group', 'disks'), /Allowed choices are gate, consensus/],
      [all('--group', 'disk', '--only', 'docker'), /docker is not in the group disk/],
    ] as const)
      assert.deepEqual([status, message.test(stderr)], [2, true], stderr)
  })
})

describe('a step', () => {
  const run = (command: string, limitSeconds = 60) =>
    runStep(command, { env: process.env, limitSeconds, onLine() {} })

  it('has the last counts that it prints, with its failures and skips', () => {
    const lines = [
      ...['1 passed, 0 failed, 0 skipped', 'failed: a', '######## SKIPPED: b: no Go ########', 'SKIP  c'],
      ...['    skipped: d', '5 passed, 1 failed, 3 skipped', 'npm notice'],
    ]
    const expected = {
      passed: 5,
      failed: 1,
      skipped: 3,
      failures: ['failed: a'],
      skips: ['b: no Go', 'c', 'd'],
    }
    assert.deepEqual(outcomeOf(lines, false), expected)
  })

  it('counts as one test if it prints no counts', needs('posix', program('bash')), async () => {
    assert.equal((await run('true')).passed, 1)
    const { passed, failed, failures } = await run('echo why >&2; exit 3')
    assert.deepEqual([passed, failed, failures], [0, 1, ['why']])
  })

  it('leaves no signal handler if Bash is missing', async () => {
    const before = process.listenerCount('SIGTERM')
    await assert.rejects(runStep('true', { env: { PATH: 'none' }, limitSeconds: 1, onLine() {} }), {
      code: 'ENOENT',
    })
    assert.equal(process.listenerCount('SIGTERM'), before)
  })

  it('fails by its exit code, whatever it prints', needs('posix', program('bash')), async () => {
    assert.equal((await run('echo "2 passed, 0 failed, 0 skipped"; exit 1')).failed, 1)
  })

  it('is stopped at its time limit, with what it has started', needs('posix', program('bash')), async () => {
    const { failed, failures, seconds } = await run('trap "exit 0" TERM; sleep 50 & wait', 0.2)
    assert.deepEqual([failed, failures], [1, ['failed: timed out after 0.2 s']])
    assert.ok(seconds < 50)
  })
})

describe('the report of a full run', () => {
  const reportOf = (result?: Partial<NonNullable<Entry['result']>>) => {
    const passed = {
      ...outcomeOf([], true),
      seconds: 61,
      commit: 'abcd1234',
      nodeVersion: 'v26.15.1',
      isSkipAllowed: false,
    }
    const entry = {
      name: 'sim',
      command: 'sim --from 7',
      result: result && { ...passed, ...result },
    }
    return { startedAt: 'today', seed: 7, entries: [entry] }
  }

  it('passes only if every check ran and passed, or was skipped on request', () => {
    const skip = skippedOutcome('no Go')
    const allowed = { isSkipAllowed: true }
    const results = [{}, { ...skip, ...allowed }, undefined, skip, { failed: 1, ...allowed }]
    assert.deepEqual(results.map(reportOf).map(hasPassed), [true, true, false, false, false])
  })

  it('counts as interrupted only if a check is left, and the tree is the same', () => {
    const [done, left] = [reportOf({}), reportOf()].map(({ entries }) => entries[0]!)
    const dirty = reportOf({ commit: 'abcd1234-dirty' }).entries[0]!
    const cases = [
      [[done!, left!], 'abcd1234'],
      [[done!, done!], 'abcd1234'],
      [[done!, left!], '0123abcd'],
      [[dirty, left!], 'abcd1234-dirty'],
    ] as const
    assert.deepEqual(
      cases.map(([entries, commit]) => isInterrupted({ ...reportOf(), entries: [...entries] }, commit)),
      [true, false, false, false],
    )
  })

  it('says in its title that checks were left out', () => {
    const text = toMarkdown(reportOf({ ...skippedOutcome('it was not chosen'), isSkipAllowed: true }))
    assert.match(text, /^# Checks: passed, with 1 of 1 checks skipped on request\n/)
  })

  it('has the commit, the seed, the duration and the reason for a skip', () => {
    const text = toMarkdown(reportOf({ skipped: 1, skips: ['no Go'] }))
    assert.match(text, /^# Checks: not passed/)
    assert.match(text, /\| sim \| v26\.15\.1 \| abcd1234 \| skipped \| .* \| 61 \| `sim --from 7` \|/)
    assert.match(text, /## Skipped\n\n +sim: no Go/)
  })
})
