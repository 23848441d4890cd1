import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { CHECK_NAMES, CHECKS, excusesOf } from '../../../campaigns/sim/checks.ts'
import { Deadline } from '../../../campaigns/sim/deadline.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { ExcusedGaps, skippedAfter } from '../../../campaigns/sim/recovery/checks/gaps.ts'
import { summary } from '../../../campaigns/sim/report.ts'
import type { RunResult } from '../../../campaigns/sim/run.ts'
import { DEFAULT_SWARM, swarmPlanOf } from '../../../campaigns/sim/swarm/plan.ts'
import { Totals } from '../../../campaigns/sim/totals.ts'
import { World } from '../../../campaigns/sim/world.ts'
import { checksOf } from '../../../scripts/checks/table.mjs'
import type { Catalog } from '../../../src/backup/archive/catalog.ts'

const ROOT = join(import.meta.dirname, '..', '..', '..')
const EXCUSES = CHECK_NAMES.flatMap((check) => Object.entries(excusesOf(check)))

function totalsOf(...seeds: Pick<RunResult, 'checksRun' | 'excuses'>[]): Totals {
  const totals = new Totals()
  const counts = { faults: {}, outcomes: {}, transitions: {}, watches: {}, turns: {}, fastWrites: {} }
  for (const seed of seeds)
    totals.add({ ...counts, requests: {}, cleaning: {}, traits: [], ...seed } as unknown as RunResult)
  return totals
}

describe("the simulator's table of checks", () => {
  it('has only checks and excuses that an oracle reports, each under its own name', () => {
    const dir = join(ROOT, 'campaigns', 'sim')
    const files = readdirSync(dir, { recursive: true, encoding: 'utf8' })
    const oracles = files.filter((file) => file.endsWith('.ts') && file !== 'checks.ts')
    const source = oracles.map((file) => readFileSync(join(dir, file), 'utf8')).join()
    const names = [...CHECK_NAMES, ...EXCUSES.map(([name]) => name)]
    assert.deepEqual(
      names.filter((name) => !source.includes(`'${name}'`) && !source.includes(`"${name}"`)),
      [],
    )
    assert.equal(new Set(names).size, names.length)
  })

  it('cites only sections that the manual has', () => {
    for (const [name, reason] of EXCUSES) {
      const [, page, anchor] = /^(\S+\.md)(?:#(\S+))?$/.exec(reason) ?? []
      if (page === undefined) continue
      const headings = readFileSync(join(ROOT, 'docs', page), 'utf8').match(/(?<=^#+ ).*/gm)!
      const anchors = headings.map((text) =>
        text
          .toLowerCase()
          .replaceAll(/[^\w -]/g, '')
          .replaceAll(' ', '-'),
      )
      assert.ok(anchor === undefined || anchors.includes(anchor), `${name}: ${reason}`)
    }
  })

  it('must be covered by the seeds of the gate', () => {
    const strict = checksOf('gate').filter(({ command }) => command.includes('--all-checks'))
    const modes = strict.map(({ command }) => /--(core|recovery|self-repair)/.exec(command)?.[1] ?? 'swarm')
    assert.deepEqual(new Set(modes), new Set(CHECK_NAMES.map((check) => CHECKS[check].mode)))
    const totals = totalsOf({ checksRun: ['regaining votes', 'stopping retired copies'], excuses: [] })
    assert.deepEqual(totals.unusedChecks('self-repair'), [
      'refusing an earlier installation',
      'one cluster after a recovery',
    ])
  })

  it('is summarized by the number of seeds in which each check ran and was excused', () => {
    const totals = totalsOf(
      { checksRun: ['quotas'], excuses: [] },
      {
        checksRun: ['quotas'],
        excuses: ['a fast write predates the quota', 'a retry gets its first refusal'],
      },
    )
    assert.match(summary(totals, 1), /^ +quotas +2 +1\n +a fast write predates the quota +1\n/m)
  })
})

describe('a deadline after the faults', () => {
  function idleWorld(): World {
    return new World(swarmPlanOf(1, { ...DEFAULT_SWARM, features: [], faults: [] }))
  }

  it('allows no more than its limit if it needs none of the remedies', () =>
    outsidePromises(() => {
      const world = idleWorld()
      Object.assign(world.swarm!.operator.remedyUntil, { room: 3000, standby: 3000 })
      const deadline = new Deadline(world, 1000)
      assert.equal(
        deadline.wait(() => false),
        false,
      )
      assert.deepEqual([world.events.now, String(deadline)], [1000, 'within 1000 ms'])
    }))

  it('counts from the last remedy, and says so', () =>
    outsidePromises(() => {
      const world = idleWorld()
      const deadline = new Deadline(world, 1000, ['room'])
      world.events.schedule(500, () => (world.swarm!.operator.remedyUntil.room = 3000))
      assert.equal(
        deadline.wait(() => false),
        false,
      )
      assert.deepEqual(
        [world.events.now, String(deadline)],
        [4000, 'within 1000 ms, after 3000 ms for remedies'],
      )
    }))

  it('passes although remedies never end', () =>
    outsidePromises(() => {
      const world = idleWorld()
      world.swarm!.operator.remedyUntil.restart = Infinity
      assert.equal(
        new Deadline(world, 1000).wait(() => false),
        false,
      )
    }))
})

describe('an excuse for a gap in an archive', () => {
  const segments = [
    [1, 10],
    [21, 30],
    [41, 50],
  ].map(([first, last]) => ({ first, last }))
  const gaps = skippedAfter({ segments } as unknown as Catalog, 0)

  it('covers neither a later gap nor an earlier one', () => {
    for (const [archived, unexcused] of [
      [10, { first: 31, last: 40 }],
      [30, { first: 11, last: 20 }],
    ] as const) {
      const excused = new ExcusedGaps()
      excused.allow({ first: archived, last: archived + 5 })
      assert.deepEqual(excused.firstUnexcused(gaps), unexcused)
    }
  })
})
