import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import type { ClusterStatus } from '../../src/client/admin/status.ts'
import { ClusterSurvey } from '../../src/console/cluster/survey.ts'
import { CONDITIONS } from '../../src/health/conditions.ts'
import { conditionOf, type Problem } from '../../src/health/problems.ts'
import { MAX_STANDBY_LAG_MS } from '../../src/health/progress.ts'
import { archiveStatus } from '../../src/wire/recovery/archive.ts'
import { statusResponse, type StatusResponse } from '../../src/wire/admin/cluster.ts'
import { followStatus } from '../../src/wire/recovery/follow.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { ManualClock } from '../support/manual-clock.ts'

const EMPTY = new Uint8Array()
const archive = { ...archiveStatus.decode(EMPTY), location: '/a', lagMs: 1000, baseAtMs: 1 }
const follow = { ...followStatus.decode(EMPTY), source: 'b:1', sourceRevision: 1 }

/** A condition that is also the node's health. */
function reporting(kind: Problem['kind'], message: string): Pick<StatusResponse, 'conditions' | 'health'> {
  return { health: message, conditions: [{ kind, message }] }
}

const CASES: readonly (readonly [string, Partial<StatusResponse>, Problem['kind']?])[] = [
  ['a healthy archive and standby', { archive, follow }],
  ['a failing archive', { archive: { ...archive, error: 'no space' } }, 'archive'],
  ['a late archive', { archive: { ...archive, behindMs: 1001 } }, 'archive'],
  ['a stalled standby', { follow: { ...follow, error: 'timeout' } }, 'standby'],
  ['a stopped standby', { follow: { ...follow, error: 'diverged', stopped: true } }, 'standby'],
  ['a late standby', { follow: { ...follow, lagMs: 61_000 } }, 'standby'],
  ['a second cluster', reporting('two clusters', 'two clusters: another still runs on n2'), 'two clusters'],
  ['a quota that rejects writes', { conditions: [{ kind: 'quota', message: 'Rejecting.' }] }, 'quota'],
  ['a slow disk', { conditions: [{ kind: 'disk slow', message: 'a write took 2 s' }] }, 'disk slow'],
  ['a full disk', reporting('disk low', 'low on disk space'), 'disk low'],
  ['too little memory', reporting('memory low', 'low on memory'), 'memory low'],
  [
    'an old certificate',
    { certificates: [{ port: 'p', expiresAtMs: 1, warning: 'expires' }] },
    'certificate',
  ],
]

describe("a node's condition", () => {
  const of = (health: string, ...kinds: string[]) =>
    conditionOf({ reachable: true, health, conditions: kinds.map((kind) => ({ kind, message: '' })) })

  it('is the first listed one that replaces its health, whatever the text says', () => {
    assert.equal(of('no leader', 'disk slow', 'disk low', 'memory low'), 'disk low')
    assert.equal(of('serving', 'disk slow'), 'serving')
  })

  it('is an alarm if it does not serve, and lists no such condition that this release knows', () => {
    for (const health of ['two clusters', 'connected', 'no leader', 'low on memory', 'low on disk'])
      assert.deepEqual([of(health), of(health, 'disk slow', 'newer')], ['alarm', 'alarm'])
  })
})

describe('the list of problems', () => {
  for (const [name, facts, kind] of CASES) {
    it(`is the same in the console, status and top for ${name}`, async () => {
      const node = {
        ...statusResponse.decode(EMPTY),
        id: 'n1',
        role: 'leader',
        term: 1,
        health: 'serving',
        ...facts,
      }
      const { problems } = await new ClusterSurvey({
        clock: new ManualClock(),
        view: () => ({ id: 'n1', term: 1, leader: 'n1', peers: [] }),
        learners: () => [],
        fetchStatus: () => Promise.resolve(node),
      }).overview(0)
      assert.deepEqual(
        problems.map((problem) => problem.kind),
        kind ? [kind] : [],
      )

      const nodes = [{ ...node, reachable: true, activity: undefined }]
      const status = { leader: 'n1', term: 1, nodes } as unknown as ClusterStatus
      for (const command of [
        ['status', '--wide'],
        ['top', '--once'],
      ]) {
        const world = fakeWorld({ methods: { status: () => Promise.resolve(status) } })
        assert.equal(await world.run(...command), 0)
        for (const { message } of problems)
          assert.equal(world.stdout.text.split(message).length, 2, world.stdout.text)
      }
    })
  }

  it('is in the runbook, with each effect and remedy', () => {
    const rows = readFileSync(new URL('../../docs/operations.md', import.meta.url), 'utf8').split('\n')
    for (const [kind, { effect, remedy = '', shownIn }] of Object.entries(CONDITIONS)) {
      // A stray endpoint is a mistake in the command line, or is also shown as `other cluster`.
      if (shownIn === 'readiness' || kind === 'stray endpoint') continue
      const row = rows.find((each) => each.startsWith(`| \`${kind}\` `)) ?? ''
      assert.ok(effect && row.includes(effect) && row.includes(remedy), kind)
    }
  })

  it('has an alert for each kind that a node can detect', () => {
    const conditions: Record<Exclude<Problem['kind'], 'connected' | 'stray endpoint'>, string[]> = {
      unreachable: ['up{'],
      'no leader': ['balsa_ready == 0'],
      'disk low': ['balsa_disk_low'],
      'no writes': ['balsa_disk_low'],
      'disk slow': ['balsa_log_write_duration_seconds', 'balsa_log_write_running_seconds'],
      'link slow': ['balsa_condition{kind=~"disk slow|link slow"}'],
      stalled: ['balsa_ready == 0'],
      behind: ['balsa_ready == 0'],
      'rate limit': ['balsa_rate_limit_usage_ratio'],
      'memory low': ['balsa_memory_low'],
      alarm: ['balsa_alarm'],
      'two clusters': ['balsa_alarm'],
      certificate: ['balsa_certificate_expiry_timestamp_seconds'],
      clock: ['balsa_condition{kind="clock"}'],
      issuer: ['balsa_condition{kind="issuer"}'],
      'self-repair': ['balsa_condition{kind="self-repair"}'],
      archive: ['balsa_archive_failing'],
      quota: ['balsa_quota_max_used_ratio'],
      standby: ['balsa_follow_failing', `(balsa_follow_lag_seconds) > ${MAX_STANDBY_LAG_MS / 1000}\n`],
    }
    const alerts = readFileSync(new URL('../../deploy/monitoring/alerts.yaml', import.meta.url), 'utf8')
    for (const condition of Object.values(conditions).flat()) assert.ok(alerts.includes(condition), condition)
  })
})
