import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { STEPS } from '../../campaigns/kubernetes/steps.ts'
import { SHIPPED_MAJOR, TESTED_NODES } from '../../scripts/lib/node-versions.mjs'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { type Entry, hasPassed, toMarkdown, writeReport } from '../../scripts/checks/report.mjs'
import { outcomeOf, runStep, skippedOutcome } from '../../scripts/checks/step.mjs'
import {
  ALIASES,
  CHECKS,
  findCheck,
  nightlyExclusions,
  secondsOf,
  SHARE_SECONDS,
  sharesOf,
} from '../../scripts/checks/table.mjs'
import { SUITES } from '../../scripts/lib/suites.mjs'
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

  it('puts each rotating check into one share, and leaves a fifth of 45 minutes after the required ones', () => {
    const shares = sharesOf(CHECKS)
    const names = (checks: typeof CHECKS): string[] => checks.map(({ name }) => name).sort()
    assert.deepEqual(names(shares.flat()), names(CHECKS.filter(({ gate }) => gate === 'share')))
    for (const share of shares.filter(({ length }) => length > 1))
      assert.ok(secondsOf(share) <= SHARE_SECONDS)
    const everyCommit = CHECKS.filter(({ gate }) => gate === 'always')
    assert.ok(secondsOf(everyCommit) <= 0.8 * 45 * 60)
  })

  // UPDATE_GOLDEN=1 npm test -- test/scripts/checks writes the table; `npm run fix` aligns it.
  it('is in docs/testing.md', () => {
    const page = read('docs/testing.md')
    const [table] = /(?<=^\| Check .*\n.*\n)(\|.*\n)+/m.exec(page)!
    const rows = CHECKS.map(({ name, summary, seconds, needs, gate }) => {
      const cells = [`\`${name}\``, summary, Math.ceil(seconds / 60), gate, needs.join(', ')]
      return `| ${cells.join(' | ')} |\n`
    }).join('')
    if (process.env.UPDATE_GOLDEN === '1')
      writeFileSync(join(ROOT, 'docs/testing.md'), page.replace(table, rows))
    else assert.equal(table.replaceAll(/ +/g, ' '), rows.replaceAll(/ +/g, ' '))
  })

  it('adds up to the totals in docs/testing.md', () => {
    const page = read('docs/testing.md').replaceAll('\n', ' ')
    const repeated = CHECKS.filter(({ usesOwnNode }) => !usesOwnNode)
    const [first, other] = [CHECKS, repeated].map((checks) => Math.round(secondsOf(checks) / 3600))
    const everyCommit = CHECKS.filter(({ gate }) => gate === 'always' || gate === 'if time')
    for (const total of [
      `add up to ${first} hours on Node.js ${SHIPPED_MAJOR}, and ${other} more on each other version`,
      `take ${Math.round(secondsOf(everyCommit) / 60)} of the gate's`,
    ])
      assert.ok(page.includes(total), `the page should say: ${total}`)
  })

  it('decides what the nightly workflow excludes', () => {
    const file = '.github/workflows/nightly.yml'
    const [exclusions] = /--skip .*/.exec(read(file))!
    if (process.env.UPDATE_GOLDEN === '1')
      writeFileSync(join(ROOT, file), read(file).replace(exclusions, nightlyExclusions()))
    else assert.equal(exclusions, nightlyExclusions())
  })

  it('runs on the versions of Node.js that the workflows, the image, the package and the manual name', () => {
    const [gate, nightly] = ['gate', 'nightly'].map((name) => read(`.github/workflows/${name}.yml`))
    assert.ok(nightly!.includes(`node: ['${TESTED_NODES.join("', '")}']`))
    for (const [, version] of `${gate}${nightly}`.matchAll(/node-version: (\d+)/g))
      assert.equal(version, SHIPPED_MAJOR)
    assert.ok(read('Dockerfile').includes(`ARG NODE_IMAGE=node:${SHIPPED_MAJOR}-`))
    assert.ok(TESTED_NODES.includes(`${/"node": ">=(.*)"/.exec(read('package.json'))![1]}.0`))
    for (const version of TESTED_NODES)
      assert.ok(read('docs/platforms.md').includes(`| Linux x64, Node.js ${version} `), version)
  })
})

describe('an alias', () => {
  it('names a check, and hides none', () => {
    for (const [alias, name] of ALIASES) {
      assert.equal(findCheck(alias)?.name, name)
      assert.ok(!CHECKS.some((check) => check.name === alias), alias)
    }
  })

  it('works in the options of a full run, and in the report that it resumes', () => {
    const dir = temporaryDirectory()
    const result = { ...outcomeOf([], false), seconds: 1, commit: '', nodeVersion: '', isSkipAllowed: false }
    const command = 'npm run --silent campaign -- work --seed 7'
    const entries = [{ name: 'work', node: SHIPPED_MAJOR, command, result }]
    writeReport(dir, { startedAt: 'today', seed: 7, entries })
    const names = ['--only', 'lists', '--skip', 'lists', '--allow-skips', 'accounts']
    const args = [join(ROOT, 'scripts/checks/all.mjs'), '--resume', '--dir', dir, ...names]
    const { status, stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' })
    assert.match(stdout, /^failed: transaction-cost on Node/m)
    assert.equal(status, 1)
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
      nodeVersion: 'v24.1.0',
      isSkipAllowed: false,
    }
    const entry = {
      name: 'sim',
      node: '24',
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

  it('gives the table the durations of the checks that passed in full, on committed code', () => {
    const root = temporaryDirectory()
    cpSync(join(ROOT, 'scripts'), join(root, 'scripts'), { recursive: true })
    const update = (...args: string[]) =>
      spawnSync(process.execPath, ['scripts/checks/durations.mjs', '--dir', '.', ...args], {
        cwd: root,
        encoding: 'utf8',
      })
    const missing = update()
    assert.match(missing.stderr, /^there is no report/)
    assert.equal(missing.status, 2)

    const entryOf = (name: string, result?: Parameters<typeof reportOf>[0]): Entry => ({
      ...reportOf(result).entries[0]!,
      name,
      command: findCheck(name)!.command.replace('SEED', '7'),
    })
    const entries = [
      entryOf('sim', { seconds: 1998 }),
      entryOf('sim', { seconds: 100 }),
      entryOf('test', { failed: 1 }),
      entryOf('slow', { skipped: 1, isSkipAllowed: true }),
      entryOf('verify', { commit: 'abcd1234-dirty' }),
      entryOf('spec'),
      { ...entryOf('soak', {}), command: 'an earlier command' },
    ]
    writeReport(root, { startedAt: 'today', seed: 7, entries })
    const { status, stdout, stderr } = update('--slowdown', '2')
    assert.equal(status, 0, stderr)
    assert.match(stdout, /^not measured: test, slow, /m)
    const file = 'scripts/checks/table.mjs'
    assert.equal(readFileSync(join(root, file), 'utf8'), read(file).replace(/'sim', \d+/, "'sim', 999"))
  })

  it('says in its title that checks were left out', () => {
    const text = toMarkdown(reportOf({ ...skippedOutcome('it was not chosen'), isSkipAllowed: true }))
    assert.match(text, /^# Full run: passed, with 1 of 1 checks skipped on request\n/)
  })

  it('has the commit, the seed, the duration and the reason for a skip', () => {
    const text = toMarkdown(reportOf({ skipped: 1, skips: ['no Go'] }))
    assert.match(text, /^# Full run: not passed/)
    assert.match(text, /\| sim \| v24\.1\.0 \| abcd1234 \| skipped \| .* \| 61 \| `sim --from 7` \|/)
    assert.match(text, /## Skipped\n\n +sim, Node\.js 24: no Go/)
  })
})
