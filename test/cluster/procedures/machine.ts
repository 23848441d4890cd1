import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type RunningNode, startNode } from '../../../src/server/node.ts'
import { realWorld } from '../../cli/support/balsa.ts'
import type { FakeWorld } from '../../cli/support/fake-context.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

/** Flags of `balsa serve`, without their dashes. */
export type Flags = Record<string, string>

/** These only make the test fast, and independent of the machine's free space. */
const TEST_FLAGS: Flags = {
  'heartbeat-ms': '100',
  'election-ms': '500',
  'stop-wait-ms': '0',
  'min-free-bytes': '0',
}

/** The pause between probes, and before a command is repeated. Many cells wait at once, and share one CPU. */
export const POLL_MS = 150

const EVIDENCE_LINES = 8

const NOTHING = Promise.resolve(undefined)

/** One run of `balsa serve`. */
interface Run {
  readonly world: FakeWorld
  readonly exited: Promise<unknown>
  /** The command starts its node again if it must join instead of founding. */
  readonly starts: Promise<RunningNode | undefined>[]
  exitCode?: number
}

/** The place of one node: its addresses, directory and settings, which outlive its process. That runs in this one. */
export class Machine {
  readonly id: string
  readonly data: string = join(temporaryDirectory(), 'data')
  address = ''
  peerAddress = ''
  /** The node's "old settings", apart from its id, directory and addresses. */
  flags: Flags = {}
  env: Record<string, string> = {}
  #run: Run | undefined

  private constructor(id: string) {
    this.id = id
  }

  static async create(id: string): Promise<Machine> {
    const machine = new Machine(id)
    await machine.changeAddresses()
    return machine
  }

  async changeAddresses(): Promise<void> {
    const [client, peer] = await reservePorts(2)
    this.address = `127.0.0.1:${client}`
    this.peerAddress = `127.0.0.1:${peer}`
  }

  /** Runs `balsa serve`, and resolves to undefined once the node is up, or to its error if the command exits. */
  async tryStart(): Promise<string | undefined> {
    const starts: Run['starts'] = []
    const world = realWorld({
      env: this.env,
      startNode(config, options) {
        const started = startNode(config, options)
        starts.push(started.catch(() => undefined))
        return started
      },
    })
    const exited = world.run('serve', ...this.#arguments).then((code) => (run.exitCode = code))
    const run: Run = (this.#run = { world, starts, exited })
    await Promise.race([exited, world.stdout.waitFor(/"the node is up"/)])
    return run.exitCode === undefined ? undefined : world.stderr.text
  }

  async start(): Promise<void> {
    assert.equal(await this.tryStart(), undefined)
  }

  /** Stops the node as a service manager does. */
  async stop(): Promise<void> {
    const run = this.#run
    if (run === undefined) return
    run.world.signals.emit('SIGTERM')
    await run.exited
    // The command abandons a node that is still starting, and relies on the end of its process.
    await (await run.starts.at(-1))?.kill()
  }

  async crash(): Promise<void> {
    // A node that is still looking for its cluster has nothing to kill yet.
    const node = await Promise.race([this.#run?.starts.at(-1) ?? NOTHING, NOTHING])
    await node?.kill()
    await this.stop()
  }

  async loseDisk(): Promise<void> {
    await this.crash()
    rmSync(this.data, { recursive: true, force: true })
  }

  /** Waits as a load balancer does. */
  async ready(): Promise<void> {
    await until(`${this.id} to be ready`, async () => {
      assert.equal(this.#run?.exitCode, undefined, `${this.id} has exited`)
      const response = await fetch(`http://${this.address}/readyz`).catch(() => undefined)
      await response?.body?.cancel()
      return response?.ok || sleep(POLL_MS, false)
    })
  }

  /** The node's command and the end of its log, to explain a failure. */
  get evidence(): string {
    const { stdout, stderr } = this.#run?.world ?? {}
    const lines = (stdout?.text ?? '').split('\n').filter(Boolean).slice(-EVIDENCE_LINES)
    const log = lines.map((line) => {
      const { msg, reason = '' } = JSON.parse(line) as { msg: string; reason?: string }
      return `  ${msg} ${reason}`
    })
    return [`${this.id} at ${this.address}: ${JSON.stringify(this.flags)}`, ...log, stderr?.text].join('\n')
  }

  get #arguments(): string[] {
    const place = { id: this.id, data: this.data, listen: this.address, 'peer-listen': this.peerAddress }
    return Object.entries({ ...place, ...TEST_FLAGS, ...this.flags }).map(
      ([flag, value]) => `--${flag}=${value}`,
    )
  }
}

/** The value of `--peers` that lists these nodes. */
export function peersOf(machines: readonly Machine[]): string {
  return machines.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',')
}

/** The value of `--join` or `--endpoints` that lists these nodes. */
export function addressesOf(machines: readonly Machine[]): string {
  return machines.map(({ address }) => address).join(',')
}
