import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { after, before, describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import {
  ChaosRun,
  openComposeTarget,
  parseScenario,
  randomSchedule,
  type ChaosOptions,
  type ChaosResult,
  type ChaosTarget,
} from '../../src/tools/chaos/index.ts'
import { transportsIn } from '../cluster/support/peer-transports.ts'
import { skipUnless } from '../support/needs.ts'
import { ComposeCluster } from './support/compose.ts'

const DIR = fileURLToPath(new URL('../../docker/scenarios/', import.meta.url))

/**
 * The duration in minutes and the seed of the mixed-fault run. Use half an hour for manual runs, and less when others
 * are waiting.
 */
const MIXED_MINUTES = Number(process.env.BALSA_CHAOS_MINUTES ?? '3')
const MIXED_SEED = Number(process.env.BALSA_CHAOS_SEED ?? '6')

const scenarios = readdirSync(DIR)
  .filter((file) => file.endsWith('.json'))
  .sort()
  .map((file) => ({ file, scenario: parseScenario(readFileSync(`${DIR}${file}`, 'utf8')) }))

/** Runs a scenario, and fails with all its violations. */
async function run(options: Omit<ChaosOptions, 'onEvent'>): Promise<ChaosResult> {
  const events: string[] = []
  const { result } = await new ChaosRun({
    ...options,
    onEvent: ({ atMs, kind, text }) => events.push(`${(atMs / 1000).toFixed(1)} s ${kind} ${text}`),
  }).run()
  assert.deepEqual(result.problems, [], events.join('\n'))
  assert.equal(result.verdict, 'ok')
  assert.ok(result.operations.ok > 0, 'the load did something')
  return result
}

const CLUSTERS = [
  { count: 3, files: ['docker-compose.yaml', 'docker/compose.chaos.yaml'], basePort: 17_101 },
  { count: 5, files: ['docker/compose.5.yaml', 'docker/compose.chaos.5.yaml'], basePort: 17_201 },
]

for (const { count, files, basePort } of CLUSTERS) {
  describe(`scenarios with ${count} containers`, () => {
    let cluster: ComposeCluster
    let target: ChaosTarget
    before(async () => {
      cluster = await ComposeCluster.up({ files, count, basePort })
      target = await openComposeTarget({ files: cluster.files })
    })
    after(async () => {
      await target?.[Symbol.asyncDispose]()
      await cluster?.down()
    })

    for (const { file, scenario } of scenarios.filter(({ scenario }) => scenario.nodes === count)) {
      it(`${scenario.name} (${file})`, async (t) => {
        const cutsLinks = scenario.steps.some((step) => 'do' in step && isLink(step.do))
        const access = { what: 'root, nsenter and iptables', isMet: target.supports.has('cut') }
        if (cutsLinks && skipUnless(t, access)) return
        const result = await run({
          target,
          name: scenario.name,
          steps: scenario.steps,
          seed: 1,
          strict: true,
        })
        assert.equal(
          result.expectations.length,
          scenario.steps.filter((step) => 'expect' in step).length,
          'every expectation was looked at',
        )
        assert.equal(result.skipped, 0)
      })
    }

    if (count === 3) {
      it(`all faults mixed for ${MIXED_MINUTES} minutes`, async () => {
        const { nodes, supports } = target
        const durationMs = MIXED_MINUTES * 60_000
        const steps = randomSchedule({ seed: MIXED_SEED, nodes, kinds: [...supports], durationMs })
        const result = await run({ target, name: 'mixed', steps, seed: MIXED_SEED, strict: false })
        assert.ok(result.terms > 2, 'there were changes of leader')
        assert.ok(result.loggedTerms >= result.terms - 1, 'of all but the first the logs tell')
      })
    }
  })
}

describe('containers on grpc-js', () => {
  it('survive a killed and a paused leader', async (t) => {
    const cluster = await ComposeCluster.up({ ...CLUSTERS[0], env: { BALSA_PEER_TRANSPORT: 'grpc-js' } })
    t.after(() => cluster.down())
    await using target = await openComposeTarget({ files: cluster.files })
    for (const wanted of ['leader-killed.json', 'paused-under-load.json']) {
      const { name, steps } = scenarios.find(({ file }) => file === wanted)!.scenario
      await run({ target, name, steps, seed: 1, strict: true })
    }
    for (const id of cluster.ids)
      assert.deepEqual(new Set(transportsIn(await cluster.compose('logs', id))), new Set(['grpc-js']))
  })
})

function isLink(action: string): boolean {
  return ['cut', 'isolate', 'split', 'slow'].includes(action)
}
