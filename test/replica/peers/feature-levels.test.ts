import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import { FeatureLevels, logLevelRises, warnIfLevelPassed } from '../../../src/replica/peers/feature-levels.ts'

const NEXT_LEVEL = OLDEST_LEVEL + 1

/** The nodes n1 and n2 of a release that adds a level. */
function upgraded(heldByN1?: number) {
  const machine = { featureLevel: OLDEST_LEVEL as number }
  const n2 = { id: 'n2', connected: true, featureLevel: NEXT_LEVEL, holdsLevel: false }
  const hold = heldByN1 === undefined ? undefined : { id: 'n1', level: heldByN1 }
  const levels = new FeatureLevels(NEXT_LEVEL, { machine: machine as StateMachine }, () => [n2], hold)
  return { levels, machine, n2 }
}

describe('--max-feature-level', () => {
  it('holds the level while any node has it, and names that node', () => {
    for (const holders of [[], ['n1'], ['n2'], ['n1', 'n2']]) {
      const { levels, n2 } = upgraded(holders.includes('n1') ? OLDEST_LEVEL : undefined)
      if (holders.includes('n2')) Object.assign(n2, { featureLevel: OLDEST_LEVEL, holdsLevel: true })
      assert.equal(levels.common, holders.length > 0 ? OLDEST_LEVEL : NEXT_LEVEL)
      assert.deepEqual([levels.holdersBelow(NEXT_LEVEL), levels.holdersBelow(OLDEST_LEVEL)], [holders, []])
    }
  })

  it('is not blamed for an older release, or on a node that may be restarting without it', () => {
    for (const change of [{ holdsLevel: false }, { holdsLevel: true, connected: false }]) {
      const { levels, n2 } = upgraded()
      Object.assign(n2, { featureLevel: OLDEST_LEVEL, ...change })
      assert.deepEqual([levels.common, levels.holdersBelow(NEXT_LEVEL)], [OLDEST_LEVEL, []])
    }
  })

  it('cannot lower a level that the state has reached', () => {
    const { levels, machine } = upgraded(OLDEST_LEVEL)
    assert.deepEqual([levels.own, levels.isHolding], [OLDEST_LEVEL, true])
    machine.featureLevel = NEXT_LEVEL
    assert.deepEqual([levels.own, levels.isHolding], [NEXT_LEVEL, false])
  })

  it('keeps a new node from joining a cluster that is past the level', () => {
    const { levels, machine } = upgraded()
    assert.equal(levels.refusalOf('n3', OLDEST_LEVEL), undefined)
    machine.featureLevel = NEXT_LEVEL
    assert.match(
      levels.refusalOf('n3', OLDEST_LEVEL)!,
      /n3 holds that lower level.*without --max-feature-level/,
    )
  })
})

describe("a node's log", () => {
  /** Returns the lines that are logged while the state goes through these levels. */
  function linesOf(watch: typeof logLevelRises, first: number, ...later: number[]): string[] {
    const lines: string[] = []
    const logger = pino({}, { write: (line) => void lines.push((JSON.parse(line) as { msg: string }).msg) })
    const [events, machine] = [new ReplicaEvents(), { featureLevel: first }]
    watch({ events, logger, state: { machine: machine as StateMachine } })
    for (const level of later) {
      machine.featureLevel = level
      for (const listener of [...events.featureLevel.listeners, ...events.ticked.listeners])
        (listener as () => void)()
    }
    return lines
  }

  it('says once which releases a rise rules out, but not for a new cluster or a replayed old level', () => {
    assert.deepEqual(linesOf(logLevelRises, 6, 9, 18, 18), [
      'the feature level has risen from 9 to 18: releases before 0.7.0 can no longer run this cluster, or restore its new backups',
    ])
    assert.deepEqual(linesOf(logLevelRises, 0, 18), [])
  })

  it('says once that the cluster has passed the held level', () => {
    const watch: typeof logLevelRises = (deps) => warnIfLevelPassed(18, deps)
    assert.deepEqual(linesOf(watch, 18, 18), [])
    const [warning, ...more] = linesOf(watch, 18, 19, 19)
    assert.match(
      warning!,
      /^cannot hold feature level 18: .* is at level 19\. .* Remove --max-feature-level$/,
    )
    assert.deepEqual(more, [])
  })
})
