import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { ExitCode } from '../../../src/cli/failure.ts'
import type { Member } from '../../../src/client/admin/members.ts'
import type { ClusterStatus } from '../../../src/client/admin/status.ts'
import { balsaIn, realWorld } from '../../cli/support/balsa.ts'
import { until } from '../../support/until.ts'
import { addressesOf, type Flags, Machine, POLL_MS } from './machine.ts'

type Outcome = Awaited<ReturnType<typeof balsaIn>>

/** What an operator has: machines, the `balsa` command, and the knowledge of what the cluster should contain. */
export class Deployment implements AsyncDisposable {
  /** The machines that should be members, oldest first. */
  members: Machine[] = []
  /** The `--peers` and `--cluster-name` with which the cluster was created. */
  founding: Flags = {}
  /** The environment of the operator's commands, and of the nodes that the operator adds. */
  env: Record<string, string> = {}
  readonly #machines: Machine[] = []
  readonly #acknowledged: string[] = []
  #lastOutput = ''

  get oldest(): Machine {
    return this.members[0]!
  }

  get newest(): Machine {
    return this.members.at(-1)!
  }

  /** Default: an id that has never been used. */
  async newMachine(id = `n${this.#machines.length + 1}`): Promise<Machine> {
    const machine = await Machine.create(id)
    this.#machines.push(machine)
    return machine
  }

  /** Does the same on all members at the same time. */
  async onAll(step: (machine: Machine) => Promise<unknown>): Promise<void> {
    // A step that is still running after a failure could start a node that nobody stops.
    const results = await Promise.allSettled(this.members.map(step))
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  async startAll(): Promise<void> {
    await this.onAll((machine) => machine.start())
    await this.onAll((machine) => machine.ready())
  }

  /** Runs a command once, whatever its outcome. */
  async attempt(args: readonly string[], at: readonly Machine[] = this.members): Promise<Outcome> {
    const env = { ...this.env, BALSA_ENDPOINTS: addressesOf(at) }
    const outcome = await balsaIn(realWorld({ env }), ...args)
    this.#lastOutput = `$ balsa ${args.join(' ')}\n${outcome.text}${outcome.errors}`
    return outcome
  }

  /**
   * Runs a command that must succeed, and returns its output. It is repeated while the cluster is unavailable, because a
   * busy machine can cause an election at any time.
   *
   * @param isEarly recognizes another error that only means that a person would have taken longer to type the command
   */
  balsa(args: readonly string[], at: readonly Machine[] = this.members, isEarly?: RegExp): Promise<string> {
    return until(`balsa ${args.join(' ')}`, async () => {
      const { exitCode, errors, text } = await this.attempt(args, at)
      if (exitCode === ExitCode.Ok) return text
      assert.ok(
        exitCode === ExitCode.Unavailable || isEarly?.test(errors),
        `exit code ${exitCode}: ${errors}`,
      )
      await sleep(POLL_MS)
      return undefined
    })
  }

  async json<Result>(args: readonly string[], at?: readonly Machine[]): Promise<Result> {
    return JSON.parse(await this.balsa([...args, '--json'], at)) as Result
  }

  /** Writes a new key, which must never be lost. */
  async write(at?: Machine): Promise<void> {
    const key = `key/${String(this.#acknowledged.length).padStart(3, '0')}`
    await this.balsa(['put', key, key], at && [at])
    this.#acknowledged.push(key)
  }

  /** Waits until `balsa members` shows exactly the expected voters, at their addresses, and all have caught up. */
  async settled(): Promise<void> {
    const expected = this.members.map(({ id, address, peerAddress }) => `${id} ${address} ${peerAddress}`)
    await until('all members to be voters, and up to date', async () => {
      const members = await this.json<Member[]>(['members'])
      const listed = members.map(
        ({ id, clientAddress, peerAddress }) => `${id} ${clientAddress} ${peerAddress}`,
      )
      const isSettled =
        listed.sort().join() === expected.sort().join() &&
        members.every(({ connected, entriesBehind, voter }) => voter && connected && entriesBehind === 0)
      return isSettled || sleep(POLL_MS, false)
    })
  }

  /** The oracle: there is one cluster, all of its nodes serve, and each has every acknowledged key and takes new ones. */
  async verify(): Promise<void> {
    await this.onAll((machine) => machine.ready())
    await this.settled()
    await until('`balsa status` to show all nodes as serving', async () => {
      const { nodes } = await this.json<ClusterStatus>(['status'])
      return nodes.length === this.members.length && nodes.every(({ health }) => health === 'serving')
    })
    for (const machine of this.members) await this.write(machine)
    const expected = this.#acknowledged.join('')
    await this.onAll(async (machine) => {
      const read = ['get', '--prefix', 'key/', '--raw']
      assert.equal(await this.balsa(read, [machine]), expected, `the keys at ${machine.id}`)
      // The leader may have served that read, whereas this one shows the node's own copy.
      const readOwn = (): Promise<string> => this.balsa([...read, '--consistency', 'stale'], [machine])
      await until(`all keys in the copy of ${machine.id}`, async () => (await readOwn()) === expected)
    })
  }

  /** The last command and the nodes' logs, to explain a failure. */
  get evidence(): string {
    return [this.#lastOutput, ...this.members.map(({ evidence }) => evidence)].join('\n')
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#machines.map((machine) => machine.crash()))
  }
}
