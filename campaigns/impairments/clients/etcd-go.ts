import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { ROOT } from '../../../scripts/checks/needs.mjs'
import { until } from '../../../test/support/until.ts'
import type { Via } from '../entrances.ts'
import type { Probes } from '../probes.ts'
import type { Scene } from '../scene.ts'

const SOURCE = join(ROOT, 'bench/failover/client/keepalive')
export const ETCD_GO = join(ROOT, '.cache/keepalive-client')
const CONTINUOUS_CALLS = ['Watch', 'Watch with hasleader', 'KeepAlive', 'Put', 'Get']
const BLOCKER = 'go/lock/0'

interface GoEvent {
  readonly call: string
  /** See `Probe.reached`. */
  readonly atMs: number
}

export function buildEtcdGo(): void {
  execFileSync('go', ['build', '-buildvcs=false', '-o', ETCD_GO], { cwd: SOURCE, stdio: 'inherit' })
}

/** Its calls may fail. The figure for `Put` and `Get` is how long some of them do. */
export async function startEtcdGo(scene: Scene, via: Via, probes: Probes): Promise<void> {
  await scene.put(BLOCKER, Buffer.alloc(0))
  // It exits when its input closes with this process.
  const child = spawn(ETCD_GO, scene.endpoints(via), { stdio: ['pipe', 'pipe', 'inherit'] })
  const continuous = new Map(CONTINUOUS_CALLS.map((call) => [call, probes.add(call)]))
  const seen = new Set<string>()
  const locked = new Promise<void>((resolve) => {
    createInterface(child.stdout).on('line', (line) => {
      const { call, atMs } = JSON.parse(line) as GoEvent
      seen.add(call)
      continuous.get(call)?.reached(atMs)
      if (call === 'Lock') resolve()
    })
  })
  await until("etcd's client to start", () => CONTINUOUS_CALLS.every((call) => seen.has(call)))
  await scene.queued('go/lock')
  child.stdin.write('\n')
  probes.once('impaired', 'Lock', () => Promise.all([scene.delete(BLOCKER), locked]))
  probes.once('late', 'keeping a lease', () => assert.ok(!seen.has('lease lost'), 'the lease was lost'))
}
