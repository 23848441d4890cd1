import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { alarmsOf, unhealthyReason } from '../../src/api/etcd/admin/health.ts'
import { clusterStatus } from '../../src/client/admin/status.ts'
import { ClusterSurvey } from '../../src/console/cluster/survey.ts'
import { CONDITIONS, isShownInHealth } from '../../src/health/conditions.ts'
import type { FindingKind } from '../../src/health/findings.ts'
import { conditionOf, problemsOf } from '../../src/health/problems.ts'
import { conditionsOf, healthOf, type HealthView } from '../../src/replica/health/conditions.ts'
import type { ReplicaView } from '../../src/replica/replica.ts'
import { NodeHealth } from '../../src/server/health.ts'
import { archiveStatus } from '../../src/wire/recovery/archive.ts'
import { statusResponse, type StatusResponse } from '../../src/wire/admin/cluster.ts'
import { followStatus } from '../../src/wire/recovery/follow.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { ManualClock } from '../support/manual-clock.ts'

interface Situation {
  readonly view?: Partial<HealthView>
  readonly status?: Partial<StatusResponse>
  readonly isStopping?: true
  /** The readiness checks that fail, and etcd's alarms. */
  readonly effects?: readonly string[]
}

const EMPTY = new Uint8Array()
const HEALTHY = { id: 'n1', term: 1, leader: 'n1', peers: [], alarm: undefined, notServing: undefined }
const N2 = {
  id: 'n2',
  peerAddress: 'n2:1',
  clientAddress: '',
  connected: false,
  refusal: '',
  progress: '',
  matchIndex: 0,
  nextIndex: 0,
  inFlightBytes: 0,
}
const SPLIT = { kind: 'two clusters', rivals: ['n2'] } as const
const DIVERGED = { kind: 'alarm', cause: 'diverged', index: 9, others: ['n2'] } as const
const archive = { ...archiveStatus.decode(EMPTY), error: 'no space' }
const follow = { ...followStatus.decode(EMPTY), error: 'timeout' }
const certificates = [{ port: 'clients', expiresAtMs: 1, warning: 'expires' }]
const memory = { node: 'n1', limitBytes: 2 ** 28, usedRatio: 1, isLow: true }

const SITUATIONS: Readonly<Record<FindingKind, readonly Situation[]>> = {
  'no leader': [
    { view: { leader: undefined }, effects: ['leader'] },
    { view: { leader: undefined, peers: [{ ...N2, refusal: 'wrong name' }] }, effects: ['leader'] },
  ],
  unreachable: [{ status: { peers: [N2] } }],
  connected: [
    { view: { notServing: { kind: 'connected', node: 'n1', cause: 'noData' } }, effects: ['state'] },
    { view: { notServing: { kind: 'connected', node: 'n1', cause: 'notMember' } }, effects: ['state'] },
  ],
  behind: [{ view: { notReady: { kind: 'behind', entries: 5 } }, effects: ['replication'] }],
  stalled: (['log', 'state'] as const).map((store) => ({
    view: { notReady: { kind: 'stalled', store, entries: 5 } },
    effects: ['replication'],
  })),
  'disk low': [
    { view: { lowSpaceBytes: 1 }, effects: ['NOSPACE'] },
    { view: { lowSpaceBytes: 1, memory, slowWriteMs: 1500 }, effects: ['NOSPACE'] },
  ],
  'no writes': [{ view: { isOutOfSpace: true }, effects: ['NOSPACE'] }],
  'memory low': [{ view: { memory }, effects: ['NOSPACE'] }],
  'disk slow': [
    { view: { slowWriteMs: 1500 } },
    { view: { checkpointWaitMs: 6000 } },
    { view: { slowness: { kind: 'disk slow', writeMs: 50 } } },
  ],
  'link slow': [{ view: { slowness: { kind: 'link slow', links: [{ peer: 'n2', roundTripMs: 400 }] } } }],
  quota: [{ view: { isQuotaRejecting: true } }],
  'rate limit': [{ view: { rateLimited: 'ann' } }],
  archive: [{ view: { archive }, status: { archive } }],
  standby: [{ view: { follow }, status: { follow } }],
  clock: [90_000, -1e10].map((offsetMs) => ({ view: { wrongClock: { kind: 'clock', offsetMs } } })),
  certificate: [{ view: { certificates }, status: { certificates } }],
  issuer: [true, false].map((hasKeys) => ({
    view: { issuers: [{ kind: 'issuer', issuer: 'sso', problem: 'HTTP 503', hasKeys }] },
  })),
  'self-repair': (['missing', 'invalid', 'notRoot'] as const).map((login) => ({
    view: { selfRepair: { kind: 'self-repair', login } },
  })),
  alarm: [
    { view: { alarm: { kind: 'alarm', cause: 'olderCopy', leftBehind: ['n2'] } }, effects: ['CORRUPT'] },
    { view: { alarm: { ...DIVERGED, wrong: 'own' } }, effects: ['CORRUPT'] },
    { view: { alarm: { ...DIVERGED, wrong: 'others' } }, effects: ['CORRUPT'] },
    { view: { alarm: { ...DIVERGED, wrong: undefined } }, effects: ['CORRUPT'] },
  ],
  'two clusters': [{ view: { alarm: SPLIT, notReady: SPLIT }, effects: ['replication', 'CORRUPT'] }],
  'other cluster': [{ status: { peers: [{ ...N2, progress: 'probe', matchIndex: 1 }], rivals: [N2] } }],
  'stray endpoint': [{ status: { rivals: [N2] } }],
  stopping: [{ isStopping: true, effects: ['node'] }],
  replaying: [{ view: { toReplay: 5 }, effects: ['state'] }],
  'no commit index': [{ view: { notReady: { kind: 'no commit index' } }, effects: ['replication'] }],
  'not a voter': [{ view: { notReady: { kind: 'not a voter' } }, effects: ['replication'] }],
  probing: [{ view: { notReady: { kind: 'probing' } }, effects: ['replication'] }],
}

/** Takes a situation through the node, the library, the console and `balsa status`. */
async function observe(situation: Situation) {
  const view: HealthView = { ...HEALTHY, ...situation.view }
  const conditions = conditionsOf(view)
  const health = new NodeHealth(() => view as ReplicaView, new ManualClock())
  if (situation.isStopping) health.stopping()
  const failed = health.ready().filter(({ passed }) => !passed)

  const response: StatusResponse = {
    ...statusResponse.decode(EMPTY),
    id: 'n1',
    term: 1,
    role: view.leader ? 'leader' : 'follower',
    health: healthOf(conditions),
    conditions,
    ...situation.status,
  }
  const fetchStatus = (): Promise<StatusResponse> => Promise.resolve(response)
  const status = await clusterStatus({ status: fetchStatus }, ['a:1'], 100)
  const survey = new ClusterSurvey({
    clock: new ManualClock(),
    view: () => response,
    learners: () => [],
    fetchStatus,
  })
  const overview = await survey.overview(0)
  const world = fakeWorld({ methods: { status: () => Promise.resolve(status) } })
  const exitCode = await world.run('status', '--wide')

  const decisions = {
    effects: [...failed.map(({ name }) => name), ...alarmsOf(conditions)],
    etcdHealth: unhealthyReason(conditions, new URLSearchParams()),
    inNode: conditions.map(({ kind }) => kind),
    inStatus: [...status.nodes.map(conditionOf), ...problemsOf(status).map(({ kind }) => kind)],
    inConsole: [
      ...overview.nodes.map(({ condition }) => condition),
      ...overview.problems.map(({ kind }) => kind),
    ],
    exitCode,
    advice: Object.values(CONDITIONS).map(({ remedy }) => remedy && world.stdout.text.includes(remedy)),
    lineCount: world.stdout.text.split('\n').length,
  }
  return { decisions, status, text: JSON.stringify([failed, status, world.stdout.text]) }
}

/** The second one looks like other conditions to anything that reads it. */
const WORDINGS = ['reworded', 'two clusters, catching up, belongs to another cluster']

for (const kind of Object.keys(CONDITIONS) as FindingKind[]) {
  describe(`the finding "${kind}"`, () => {
    it("is reported, with its effects on readiness and etcd's alarms", async () => {
      for (const situation of SITUATIONS[kind]) {
        const { effects, inNode, inStatus } = (await observe(situation)).decisions
        const { etcdAlarm, fails, shownIn } = CONDITIONS[kind]
        assert.deepEqual(effects, situation.effects ?? [])
        assert.deepEqual(effects, [fails, etcdAlarm].filter(Boolean))
        assert.equal(
          inStatus.some((each) => each === kind),
          shownIn !== 'readiness',
        )
        assert.deepEqual(inNode, [...new Set(inNode)])
      }
    })

    it('has the same consequences in other words', async ({ mock }) => {
      for (const situation of SITUATIONS[kind]) {
        const before = await observe(situation)
        for (const wording of WORDINGS) {
          for (const row of Object.values(CONDITIONS)) {
            mock.method(row, 'text', () => wording)
            if (row.reason)
              mock.method(row as { reason: (finding: never) => string }, 'reason', () => wording)
          }
          const after = await observe(situation)
          mock.reset()
          assert.ok(after.text.includes(wording), after.text)
          assert.deepEqual(after.decisions, before.decisions)
        }
      }
    })

    it("is the node's condition if it replaces its health", async () => {
      for (const situation of SITUATIONS[kind]) {
        const { health, conditions } = (await observe(situation)).status.nodes[0]!
        const condition = conditionOf({ reachable: true, health, conditions })
        assert.equal(condition, isShownInHealth(kind) ? kind : 'serving')
      }
    })
  })
}
