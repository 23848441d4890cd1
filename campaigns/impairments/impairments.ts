import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdirSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { slowSyncs } from '../../bench/clusters/slow-syncs.ts'
import type { System } from '../../bench/failover/systems.ts'
import { until } from '../../test/support/until.ts'
import { RISE_MS } from '../compat/proxy-recipes.ts'
import type { Scene } from './scene.ts'

/** Longer than any row. */
const HANG_MS = 300_000
const BALLAST_VALUE_BYTES = 128 * 1024
/** Both systems have closed a silent connection by then, so later entries are not waiting in it. */
const DISCONNECT_MS = 6000
const BREAK_MS = 1000
/** The node's own view, or that of the others. */
const CUT_OFF = /^(no leader|unreachable)/

export interface Impairment {
  /** What `balsa status` must say about the node. Absent if no node stays impaired. */
  readonly cause?: RegExp | 'none'
  /** The same through a balancer, if it differs. */
  readonly balancedCause?: RegExp
  readonly needsBalancers?: boolean
  /** Smaller sizes, so that a few megabytes have the effect of hundreds. No timeout differs from its default. */
  readonly flags?: Partial<Record<System, string>>
  /** Runs before the clients start. */
  prepare?(scene: Scene): Promise<void>
  /** Resolves once the impairment is in place. If it has a `cause`, it never ends. */
  begin(scene: Scene): Promise<void> | void
  /** Throws if the impairment has not lasted. */
  confirm?(scene: Scene): void
}

const TABLE = {
  paused: { cause: /^unreachable/, begin: ({ victim }) => victim.signal('SIGSTOP') },
  'log-hangs': {
    cause: /write to (its|the) log/,
    begin: (scene) => hangSyncs(scene, /^(log(-\d+)?|member\/wal)\//),
  },
  'state-hangs': {
    cause: /write to (its|the) state/,
    flags: { balsa: '--max-unwritten-bytes 4MiB --checkpoint-bytes 1MiB' },
    async begin(scene) {
      await hangSyncs(scene, /^(state-[^/]+|member\/snap)\//)
      // Balsa goes on applying entries until their memory is full.
      await writeBallast(scene, 40)
    },
  },
  'cut-from-peers': {
    cause: /^no leader/,
    balancedCause: CUT_OFF,
    begin: ({ cluster, victim }) => cluster.network.setLinksOf(victim, { isCut: true }),
  },
  'cut-from-clients': {
    // Its peers report that it is healthy.
    cause: 'none',
    begin: ({ entrances, victim }) => entrances.cutOff(victim),
  },
  'cannot-send': {
    cause: /^no leader/,
    balancedCause: CUT_OFF,
    begin: ({ cluster, victim }) => cluster.network.setLinksOf(victim, { isCut: true, only: 'sent' }),
  },
  'cannot-receive': {
    cause: /^no leader/,
    balancedCause: CUT_OFF,
    begin: ({ cluster, victim }) => cluster.network.setLinksOf(victim, { isCut: true, only: 'received' }),
  },
  snapshot: {
    cause: /^behind/,
    flags: {
      balsa: '--log-keep-bytes 128KiB --log-tail-bytes 128KiB --checkpoint-bytes 256KiB',
      etcd: '--snapshot-count 20 --snapshot-catchup-entries 20',
    },
    // At 1 Mbit/s, this takes 100 s.
    prepare: (scene) => writeBallast(scene, 96),
    async begin(scene) {
      const { cluster, victim } = scene
      const before = victim.log().length
      // After a cut, etcd's node does not get a snapshot in time, so it falls behind by being down.
      if (cluster.name === 'etcd') await victim.stop('SIGKILL')
      else cluster.network.setLinksOf(victim, { isCut: true })
      await sleep(DISCONNECT_MS)
      await writeBallast(scene, 40)
      cluster.network.setLinksOf(victim, { mbitPerSecond: 1 })
      if (cluster.name === 'etcd') cluster.start(victim)
      await until('the snapshot', () => /receiving (a|database) snapshot/.test(victim.log().slice(before)))
    },
    confirm({ victim }) {
      const sinceLastStart = victim
        .log()
        .split(/receiving (?:a|database) snapshot/)
        .at(-1)!
      assert.doesNotMatch(sinceLastStart, /installed the snapshot|received and saved database snapshot/)
    },
  },
  unplugged: {
    cause: /^unreachable/,
    needsBalancers: true,
    begin({ entrances, victim }) {
      victim.signal('SIGSTOP')
      return entrances.cutOff(victim)
    },
  },
  'rolling-restarts': {
    needsBalancers: true,
    async begin(scene) {
      const nodes = [scene.victim, ...scene.healthy]
      // Twice, as in an upgrade.
      for (const node of [...nodes, ...nodes]) {
        await scene.restart(node)
        await sleep(RISE_MS)
      }
    },
  },
  'balancer-restarts': { needsBalancers: true, begin: ({ balancers }) => balancers.interrupt(BREAK_MS) },
} satisfies Record<string, Impairment>

export type ImpairmentName = keyof typeof TABLE
export const IMPAIRMENTS: Readonly<Record<ImpairmentName, Impairment>> = TABLE

async function hangSyncs({ victim, cleanups }: Scene, pattern: RegExp): Promise<void> {
  const dir = realpathSync(victim.dataDir)
  const files = readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter((file) => pattern.test(file))
  assert.ok(files.length > 0, `no file in ${dir} matches ${pattern}`)
  cleanups.push(
    await slowSyncs(
      victim,
      HANG_MS,
      files.map((file) => join(dir, file)),
    ),
  )
}

async function writeBallast(scene: Scene, values: number): Promise<void> {
  for (let i = 0; i < values; i++) await scene.put(`ballast/${i}`, randomBytes(BALLAST_VALUE_BYTES))
}
