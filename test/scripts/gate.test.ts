import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { gateOrderOf, marked, SHARES } from '../../scripts/checks/plan.mjs'
import { GATE_SECONDS, MACHINE, runChecks } from '../../scripts/checks/runner.mjs'
import { outcomeOf } from '../../scripts/checks/step.mjs'
import { type Check, CHECKS, findCheck } from '../../scripts/checks/table.mjs'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ALWAYS = marked('always')
const SIMULATIONS = CHECKS.filter(({ name }) => name.startsWith('sim-'))
const namesOf = (checks: readonly Check[]): string[] => checks.map(({ name }) => name)

/** Puts `sim-*` for each simulation, because their order depends on the share. */
const masked = (names: readonly string[]): string[] => names.map((name) => name.replace(/^sim-.*/, 'sim-*'))

describe(
  'the gate and npm run check, in a tree without git or packages',
  needs('posix', program('bash')),
  () => {
    const root = temporaryDirectory()
    before(() => {
      const sources = [
        'src/console/api.ts',
        'test/console/keys.test.ts',
        'campaigns/power-cuts/main.ts',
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
      assert.deepEqual(masked(gated.order!), masked([...namesOf([...ALWAYS, ...SIMULATIONS]), ...shared]))
      assert.deepEqual(checked.order!.sort(), shared.sort())
      for (const { name } of CHECKS) assert.match(gated.stdout, new RegExp(` ${name}(,|$)`, 'm'))
    })

    it("put the change's checks before the share, cheapest first, and each once", () => {
      const share = SHARES.findIndex((checks) => namesOf(checks).includes('spec'))
      const first = [...namesOf(ALWAYS), 'browser', 'site', 'spec', ...namesOf(SIMULATIONS)]
      const rest = namesOf(SHARES[share]!).filter((name) => !first.includes(name))
      assert.deepEqual(
        masked(gate('--share', `${share + 1}`, 'spec', 'src').order!),
        masked([...first, ...rest]),
      )
    })

    it('say why a check runs, and what no check covers', () => {
      const { stdout, order } = check('--all', 'spec/balsa.pml', 'Makefile')
      assert.match(stdout, /^ +spec +\d+ min +covers spec\/balsa\.pml\n +no check covers Makefile/m)
      assert.deepEqual(order, ['spec'])
    })

    it('run the first tier by default, and say what it leaves to the gate', () => {
      const { status, stdout, order } = check('src/console/api.ts', '--skip', 'mutants')
      assert.deepEqual([status, order!.sort()], [0, ['test', 'verify']])
      assert.match(stdout, /^first tier:\n +verify +1 file\n +test +1 test file$/m)
      const left = /^left to the gate, or to --all: (.*)/m.exec(stdout)![1]!.split(', ')
      assert.deepEqual(left.sort(), [
        'browser',
        'released-interfaces',
        'slow',
        'the rest of test',
        'the rest of verify',
      ])
    })

    it('keep the mutants of a change that they cannot count, and leave XFS to the full run', () => {
      const { status, stdout, order } = gate('test', 'campaigns')
      assert.equal(status, 0)
      assert.match(stdout, /^ +mutants +the change's mutants, if any$/m)
      assert.deepEqual(
        order!.filter((name) => /^(power-cuts|mutants)/.test(name)),
        ['power-cuts', 'mutants'],
      )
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
        [check('--only', 'sim', '--all'), /^--only cannot be combined/],
        [check('--only', 'sim', 'spec'), /^--only cannot be combined/],
      ] as const) {
        assert.match(stderr, message)
        assert.equal(status, 2)
      }
    })
  },
)

describe("the gate's order", () => {
  it('has every simulation before packaging and Kubernetes, and one that covers the change first', () => {
    const late = ['packages', 'docker', 'kubernetes', 'release']
    const covering = [...late, 'browser', 'sim-core'].map((name) => findCheck(name)!)
    for (const i of SHARES.keys()) {
      const order = namesOf(gateOrderOf(covering, i + 1)).slice(ALWAYS.length)
      const expected = ['sim-*', 'browser', ...masked(namesOf(SIMULATIONS)).slice(1), ...late]
      assert.deepEqual(masked(order).slice(0, expected.length), expected)
      assert.equal(order[0], 'sim-core')
    }
  })

  it('lets each simulation go first in some share', () => {
    assert.deepEqual(
      new Set(SHARES.map((_, i) => gateOrderOf([], i + 1)[ALWAYS.length])),
      new Set(SIMULATIONS),
    )
  })

  it("has all mutants in their share, and only the change's in the others", () => {
    const whole = findCheck('mutants')!
    const part = { ...whole, part: '1 mutant' }
    for (const [i, share] of SHARES.entries()) {
      const found = gateOrderOf([part], i + 1).filter(({ name }) => name === 'mutants')
      assert.deepEqual(found, [share.includes(whole) ? whole : part])
    }
  })
})

describe('a run of checks', () => {
  const everything = [...new Set([...ALWAYS, ...CHECKS.toSorted((a, b) => a.seconds - b.seconds)])]

  /** Runs no command: each check and each installation only advances a clock. */
  async function simulate(
    checks: Check[],
    { slowdown = 1, installSeconds = 0, deadline = GATE_SECONDS, isCommitted = true, output = '' } = {},
    actualSeconds: Record<string, number> = {},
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
      async runStep(name, { limitSeconds, onLine }) {
        onLine(output)
        started.push(name)
        const needed = actualSeconds[name] ?? findCheck(name)!.seconds * slowdown
        const seconds = Math.min(needed, limitSeconds)
        now += seconds
        const failures = needed > limitSeconds ? [`failed: timed out after ${limitSeconds} s`] : []
        return { ...outcomeOf(failures, needed <= limitSeconds), seconds }
      },
    })
    return { exitCode, lines, started, seconds: now }
  }

  it('ends in time with hours of checks, cuts none off, and names each that it skips', async () => {
    const gates = SHARES.flatMap((_, i) => [gateOrderOf([], i + 1), gateOrderOf(everything, i + 1)])
    for (const checks of [everything, ...gates, ...CHECKS.map((check) => [...new Set([...ALWAYS, check])])])
      for (const machine of [
        { slowdown: 0.5 },
        {},
        { slowdown: 1.15 },
        { slowdown: 1.35 },
        { installSeconds: 250 },
      ]) {
        const { exitCode, lines, started, seconds } = await simulate(checks, machine)
        const skipped = lines.flatMap((line) => /^skipped in (\S+): .* --only \1$/.exec(line)?.[1] ?? [])
        assert.deepEqual([...started, ...skipped].sort(), namesOf(checks).sort())
        assert.equal(lines.at(-1), `${started.length} passed, 0 failed, ${skipped.length} skipped`)
        assert.equal(exitCode, 0)
        assert.ok(seconds <= GATE_SECONDS)
      }
  })

  it('has time for all simulations', async () => {
    for (const i of SHARES.keys()) {
      const { started } = await simulate(gateOrderOf([], i + 1), { installSeconds: 10 })
      for (const { name } of [...ALWAYS, ...SIMULATIONS]) assert.ok(started.includes(name), name)
    }
  })

  it('passes if an optional check takes much longer than the table says', async () => {
    for (const check of CHECKS.filter(({ gate }) => gate !== 'always')) {
      const { exitCode } = await simulate([...ALWAYS, check], {}, { [check.name]: 1.7 * check.seconds })
      assert.equal(exitCode, 0, check.name)
    }
  })

  it('gives the time that a slow machine has left to a simulation', async () => {
    for (const i of SHARES.keys()) {
      const { started } = await simulate(gateOrderOf(everything, i + 1), { slowdown: 1.2 })
      assert.match(started[ALWAYS.length]!, /^sim-/)
    }
  })

  it('forgives only a simulation for reaching the deadline, and only if no seed has failed', async () => {
    for (const [name, machine, counts] of [
      ['sim-core', { deadline: 600 }, '0 failed, 1 skipped'],
      [
        'sim-core',
        { deadline: 600, output: 'seed 7: durability violated at 1.000 s' },
        '1 failed, 0 skipped',
      ],
      ['sim-core', { deadline: Infinity }, '1 failed, 0 skipped'],
      ['sim', { deadline: 600 }, '1 failed, 0 skipped'],
      ['soak', { deadline: 600 }, '1 failed, 0 skipped'],
    ] as const) {
      const { lines, started } = await simulate([findCheck(name)!], machine, { [name]: Infinity })
      assert.deepEqual([started, lines.at(-1)], [[name], `0 passed, ${counts}`])
    }
  })

  it('does not take a short part of a check for a fast machine', async () => {
    const [sim, mutants, docker] = ['sim', 'mutants', 'docker'].map((name) => findCheck(name)!)
    const checks = [sim!, { ...mutants!, part: '1 mutant', seconds: 500 }, { ...docker!, seconds: 1000 }]
    const { started } = await simulate(checks, { slowdown: 2 }, { mutants: 1 })
    assert.deepEqual(started, ['sim', 'mutants'])
  })

  it('skips nothing without a deadline', async () => {
    assert.deepEqual((await simulate(everything, { deadline: Infinity })).started, namesOf(everything))
  })

  it('skips the checks of a commit while changes are not committed', async () => {
    const { lines } = await simulate(everything, { deadline: Infinity, isCommitted: false })
    assert.match(lines.at(-3)!, /^skipped in bare-machine: it needs a clean clone/)
    assert.match(lines.at(-2)!, /^skipped in release: it needs a clean clone/)
    assert.equal(lines.at(-1), `${CHECKS.length - 2} passed, 0 failed, 2 skipped`)
  })

  it('fails, in time, if the checks that every commit needs do not finish', async () => {
    const { lines, seconds } = await simulate(ALWAYS, { slowdown: Infinity })
    assert.equal(lines.at(-1), `0 passed, ${ALWAYS.length} failed, 0 skipped`)
    assert.ok(seconds <= GATE_SECONDS)
  })

  it('continues after a command fails, and adds up the counts', needs('posix', program('bash')), async () => {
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
