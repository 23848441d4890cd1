import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { SHARES } from '../../scripts/checks/plan.mjs'
import { GATE_SECONDS, MACHINE, runChecks } from '../../scripts/checks/runner.mjs'
import { outcomeOf } from '../../scripts/checks/step.mjs'
import { type Check, CHECKS, findCheck } from '../../scripts/checks/table.mjs'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ALWAYS = CHECKS.filter(({ gate }) => gate === 'always')
const namesOf = (checks: readonly Check[]): string[] => checks.map(({ name }) => name)

describe('the gate and npm run check, in a tree without git or packages', () => {
  const root = temporaryDirectory()
  before(() => {
    const sources = [
      'src/console/api.ts',
      'protos',
      'tsconfig.json',
      'tsconfig.build.json',
      'package-lock.json',
    ]
    for (const path of ['.ci', 'scripts', 'spec', ...sources])
      cpSync(join(ROOT, path), join(root, path), { recursive: true })
    writeFileSync(join(root, 'Makefile'), '')
  })

  function list(program: string, args: string[]) {
    const env = { PATH: process.env.PATH }
    const result = spawnSync(program, [...args, '--list'], { cwd: root, env, encoding: 'utf8' })
    return { ...result, order: /^to run, .*: (.*)/m.exec(result.stdout)?.[1]!.split(', ') }
  }
  const gate = (...args: string[]) => list('bash', ['.ci/run', ...args])
  const check = (...args: string[]) => list(process.execPath, ['scripts/checks/check.mjs', ...args])

  it('say that there is no known base, and fall back to the share', () => {
    const [gated, checked] = [gate(), check()]
    for (const { stdout, stderr } of [gated, checked]) assert.match(stdout + stderr, /^no known base: /m)
    const [, share] = /^to repeat: bash \.ci\/run --share (\d+)$/m.exec(gated.stdout)!
    const shared = namesOf(SHARES[Number(share) - 1]!)
    assert.deepEqual(gated.order, [...namesOf(ALWAYS), ...shared])
    assert.deepEqual(checked.order!.sort(), shared.sort())
    for (const { name } of CHECKS) assert.match(gated.stdout, new RegExp(` ${name}(,|$)`, 'm'))
  })

  it("put the change's checks before the share, cheapest first, and each once", () => {
    const share = SHARES.findIndex((checks) => namesOf(checks).includes('spec'))
    const first = [...namesOf(ALWAYS), 'browser', 'site', 'spec']
    const rest = namesOf(SHARES[share]!).filter((name) => !first.includes(name))
    assert.deepEqual(gate('--share', `${share + 1}`, 'spec', 'src').order, [...first, ...rest])
  })

  it('say why a check runs, and what no check covers', () => {
    const { stdout, order } = check('spec/balsa.pml', 'Makefile')
    assert.match(stdout, /^ +spec +\d+ min +covers spec\/balsa\.pml\n +no check covers Makefile/m)
    assert.deepEqual(order, ['spec'])
  })

  it('accept names and aliases', () => {
    const { order } = check('--only', 'accounts,transaction-cost,lists', '--skip', 'work')
    assert.deepEqual(order, ['maelstrom-transactions', 'kubernetes-token-rotation'])
  })

  it('refuse mistakes', () => {
    for (const [{ status, stderr }, message] of [
      [gate('--share', '99'), /^--share must be a number from 1 to \d/],
      [gate('missing'), /missing is not a file/],
      [check('--skip', 'simm'), /^There is no check "simm"/],
      [check('--only', 'sim', 'spec'), /^--only cannot be combined/],
    ] as const) {
      assert.match(stderr, message)
      assert.equal(status, 2)
    }
  })
})

describe('a run of checks', () => {
  const everything = [...new Set([...ALWAYS, ...CHECKS.toSorted((a, b) => a.seconds - b.seconds)])]

  /** Runs no command: each check and each installation only advances a clock. */
  async function simulate(
    checks: Check[],
    { slowdown = 1, installSeconds = 0, deadline = GATE_SECONDS, isCommitted = true } = {},
  ) {
    let now = 0
    const lines: string[] = []
    const started: string[] = []
    const plan = { checks: checks.map((check) => ({ ...check, command: check.name })), text: '' }
    const exitCode = await runChecks(plan, deadline, {
      uptime: () => now,
      isCommitted: () => isCommitted,
      print: (line) => void lines.push(line),
      provideNode: () => ({}),
      provide(needs, env, until = Infinity) {
        now += Math.max(0, Math.min(needs.length * installSeconds, until - now))
        return env
      },
      async runStep(name, { limitSeconds }) {
        started.push(name)
        const needed = findCheck(name)!.seconds * slowdown
        const seconds = Math.min(needed, limitSeconds)
        now += seconds
        return { ...outcomeOf([], needed <= limitSeconds), seconds }
      },
    })
    return { exitCode, lines, started, seconds: now }
  }

  it('ends in time with hours of checks, cuts none off, and names each that it skips', async () => {
    for (const checks of [everything, ...CHECKS.map((check) => [...new Set([...ALWAYS, check])])])
      for (const machine of [
        { slowdown: 0.5 },
        {},
        { slowdown: 1.6 },
        { slowdown: 2.5 },
        { installSeconds: 400 },
      ]) {
        const { exitCode, lines, started, seconds } = await simulate(checks, machine)
        const skipped = lines.flatMap((line) => /^skipped in (\S+): .* --only \1$/.exec(line)?.[1] ?? [])
        assert.deepEqual([...started, ...skipped].sort(), namesOf(checks).sort())
        assert.equal(lines.at(-1), `${started.length} passed, 0 failed, ${skipped.length} skipped`)
        assert.equal(exitCode, 0)
        assert.ok(seconds <= GATE_SECONDS)
      }
  })

  it('has time for any whole share', async () => {
    for (const share of SHARES) {
      const checks = [...ALWAYS, ...share]
      assert.deepEqual(
        (await simulate(checks, { slowdown: 1.1, installSeconds: 20 })).started,
        namesOf(checks),
      )
    }
  })

  it('skips nothing without a deadline', async () => {
    assert.deepEqual((await simulate(everything, { deadline: Infinity })).started, namesOf(everything))
  })

  it('skips the release, which would fail, while changes are not committed', async () => {
    const { lines } = await simulate(everything, { deadline: Infinity, isCommitted: false })
    assert.match(lines.at(-2)!, /^skipped in release: it needs a clean clone/)
    assert.equal(lines.at(-1), `${CHECKS.length - 1} passed, 0 failed, 1 skipped`)
  })

  it('fails, in time, if the checks that every commit needs do not finish', async () => {
    const { lines, seconds } = await simulate(ALWAYS, { slowdown: Infinity })
    assert.equal(lines.at(-1), `0 passed, ${ALWAYS.length} failed, 0 skipped`)
    assert.ok(seconds <= GATE_SECONDS)
  })

  it('continues after a command fails, and adds up the counts', async () => {
    const commands = ['echo failed: seed SEED; exit 1', 'echo 3 passed, 0 failed, 0 skipped']
    const checks = commands.map((command, i) => ({ ...ALWAYS[0]!, name: `fake-${i}`, command, needs: [] }))
    const lines: string[] = []
    const machine = {
      ...MACHINE,
      provideNode: () => process.env,
      print: (line: string) => void lines.push(line),
    }
    assert.equal(await runChecks({ checks, text: '' }, Infinity, machine), 1)
    assert.deepEqual(lines.slice(-2), ['fake-0: failed: seed 1', '3 passed, 1 failed, 0 skipped'])
  })
})
