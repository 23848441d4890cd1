// The commands run in this process, because starting one for each would take most of the CPU.
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setInterval, setTimeout as sleep } from 'node:timers/promises'
import { openBackup } from '../../../src/client/admin/backup.ts'
import { problemsOf } from '../../../src/health/problems.ts'
import { BalsaClient, type ClusterStatus } from '../../../src/index.ts'
import { type FakeWorld, fakeWorld } from '../../../test/cli/support/fake-context.ts'
import { until } from '../../../test/support/until.ts'
import type { Via } from '../entrances.ts'
import type { Probes } from '../probes.ts'
import { LONG_LEASE, type Scene } from '../scene.ts'
import { DIRECT_ONLY, EXIT_CODES, LAST_SEQUENCE, SEQUENCES, WAITING_COMMANDS } from './command-lines.ts'

const POLL_MS = 100
const STATUS_PAUSE_MS = 500
/** Spreads the commands over the time before and after the cluster notices the impairment. */
const COMMAND_PAUSE_MS = 1000
/** A slow command opens further connections, so many at a time keep a busy machine from recovering. */
const COMMAND_LANES = 3

type Endpoints = readonly string[]

export async function startCommands(scene: Scene, via: Via, probes: Probes): Promise<void> {
  const dir = dirname(scene.victim.dataDir)
  await scene.control.put('seed/key', 'value')
  const lease = await scene.control.lease(LONG_LEASE)
  const values: Record<string, string> = {
    dir,
    lease: lease.id,
    healthy: scene.healthy[0]!.id,
    victim: scene.victim.id,
  }
  const runSequence = async (
    endpoints: Endpoints,
    lines: readonly string[],
    pauseMs: number,
  ): Promise<void> => {
    for (const line of lines) {
      if (via !== 'direct' && DIRECT_ONLY.includes(line)) continue
      const args = line
        .split(' ')
        .map((word) => word.replace(/\{(\w+)\}/, (_, name: string) => values[name]!))
      await Promise.all([
        probes.add(line).time(() => balsa(endpoints, args, EXIT_CODES[line])),
        sleep(pauseMs),
      ])
    }
  }
  const remaining = SEQUENCES.values()
  for (let lane = 0; lane < COMMAND_LANES; lane++) {
    const endpoints = await endpointsOfLane(scene, via)
    probes.stagger(async () => {
      for (const lines of remaining) await runSequence(endpoints, lines, COMMAND_PAUSE_MS)
    })
    if (lane === 0) probes.schedule('reconfiguring', () => runSequence(endpoints, LAST_SEQUENCE, 0))
  }

  const { stdout } = keepRunning(scene, via, probes, ['watch', 'tick'])
  await stdout.waitFor(/\d{13}/)
  probes.follow('watch', setInterval(POLL_MS), () => stdout.text.match(/\d{13}/g)?.at(-1))

  for (const command of WAITING_COMMANDS) {
    const hold = (name: string): (() => Promise<unknown>) => {
      const file = join(dir, name)
      keepRunning(scene, via, probes, [
        command,
        name,
        '--',
        'sh',
        '-c',
        'touch "$0"; exec sleep 300 >&- 2>&-',
        file,
      ])
      return () => until(`the turn of ${name}`, () => existsSync(file))
    }
    await hold(`held-${command}`)()
    const blocker = await scene.control.lock(`awaited-${command}`, LONG_LEASE)
    const acquired = hold(`awaited-${command}`)
    await scene.queued(`awaited-${command}`)
    probes.once('impaired', `waiting in ${command}`, () => Promise.all([blocker.release(), acquired()]))
  }
}

/** `balsa status` must come to name the node and the cause, and in the end must find the others serving. */
export function startStatus(scene: Scene, via: Via, probes: Probes, cause: RegExp | 'none'): void {
  const check = async (): Promise<ClusterStatus> => {
    const status = JSON.parse(await balsa(scene.endpoints(via), ['status', '--json'])) as ClusterStatus
    const problems = problemsOf(status)
    if (cause === 'none') {
      assert.equal(status.nodes.find(({ id }) => id === scene.victim.id)?.health, 'serving')
      return status
    }
    assert.ok(
      problems.some(
        ({ node, kind, message }) => node === scene.victim.id && cause.test(`${kind}: ${message}`),
      ),
      `expected ${cause} for ${scene.victim.id}, but found ${JSON.stringify(problems)}`,
    )
    return status
  }
  probes.once('impaired', 'naming the cause', async () => {
    while (!(await check().catch(() => false))) await sleep(STATUS_PAUSE_MS)
  })
  probes.once('late', 'the last status', async () => {
    for (const { id, health } of (await check()).nodes)
      if (id !== scene.victim.id) assert.equal(health, 'serving', `${id}: ${health}`)
  })
}

/** A command has a limited number of attempts, so each lane gets a round robin of its own. */
async function endpointsOfLane(scene: Scene, via: Via): Promise<Endpoints> {
  return via === 'tcp' ? [await scene.balancers.addRoundRobin()] : scene.endpoints(via)
}

function terminalOf(endpoints: Endpoints): FakeWorld {
  return fakeWorld({
    env: { BALSA_ENDPOINTS: endpoints.join() },
    // Only the shell reads it.
    stdin: 'get tick\n',
    connect: async (options) => new BalsaClient(options),
    openBackup,
  })
}

async function balsa(endpoints: Endpoints, args: readonly string[], expectedCode = 0): Promise<string> {
  const terminal = terminalOf(endpoints)
  const code = await terminal.run(...args)
  if (code !== expectedCode)
    throw new Error(`exited with ${code}: ${terminal.stderr.text || terminal.stdout.text.slice(-300)}`)
  return terminal.stdout.text
}

/** Starts a command that must not exit. */
function keepRunning(scene: Scene, via: Via, probes: Probes, args: readonly string[]): FakeWorld {
  const terminal = terminalOf(scene.endpoints(via))
  const probe = probes.add(args.slice(0, 2).join(' '))
  void terminal.run(...args).then((code) => probe.fail(`exited with ${code}: ${terminal.stderr.text}`))
  return terminal
}
