// Each example's `job` program takes the lock and then its job. It prints a line for each, and works until Enter.
import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { until } from '../../test/support/until.ts'
import type { Example } from './examples.ts'
import { Program } from './program.ts'
import type { SecureCluster } from './secure-cluster.ts'
import { DAY_MS } from '../../src/common/units.ts'

const LOCK = 'examples/lock'
const DONE = 'the job is done'
/** The TTL of the examples' leases, plus the time by which a lease can expire late. */
const EXPIRY_MS = 15_000 + 2_000
/** The library's leases are not under test, so they are long enough for any load. */
const LONG_LEASE = { ttlMs: 120_000 }
/** The time in which a waiter or a watch must leave a silent node. */
export const FAILOVER_MS = 12_000

export interface Scene {
  readonly cluster: SecureCluster
  readonly examples: readonly Example[]
  readonly signal: AbortSignal
}

/** The examples queue between two of the library's callers, and keep their places while every node is killed. */
export async function shareLock(scene: Scene): Promise<void> {
  const { cluster, examples, signal } = scene
  const id = 'examples/jobs/library'
  assert.equal((await cluster.client.runOnce(id, () => {}, { rememberMs: DAY_MS, ...LONG_LEASE })).ran, true)
  await using first = await cluster.client.lock(LOCK, LONG_LEASE)
  const programs: Program[] = []
  for (const example of examples) {
    programs.push(startJob(scene, example, id))
    await queued(cluster, LOCK, 1 + programs.length)
  }
  const tokens = [first.token]

  async function takeTurns(): Promise<void> {
    await queued(cluster, LOCK, 2 + programs.length)
    for (const node of cluster.ids) await cluster.kill(node)
    // Only renewals can keep the examples in the queue for this long.
    await setTimeout(EXPIRY_MS)
    let release: () => unknown = () => first.release()
    for (const [index, program] of programs.entries()) {
      for (const waiter of programs.slice(index)) assert.deepEqual(waiter.lines, [], 'two hold the lock')
      await release()
      tokens.push(tokenIn(await program.line(0), 'holding the lock'))
      release = () => program.pressEnter()
    }
    assert.equal(tokens.length, 1 + programs.length, 'the library did not wait')
    await release()
  }

  const last = cluster.client.lock(LOCK, ({ token }) => tokens.push(token), { ...LONG_LEASE, signal })
  await Promise.all([last, takeTurns()])
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => a - b),
  )
  await Promise.all(programs.map(skipsJob))
}

/** One example runs a job through a leader kill, while the others and the library wait for it. */
export async function shareJob(scene: Scene, runner: Example): Promise<void> {
  const { cluster, examples, signal } = scene
  const id = `examples/jobs/${runner.name}`
  const running = startJob(scene, runner, id)
  running.pressEnter()
  const token = tokenIn(await running.line(1), 'running the job')
  const others = examples.filter((each) => each !== runner).map((each) => startJob(scene, each, id))
  for (const other of others) other.pressEnter()

  async function finish(): Promise<void> {
    await queued(cluster, id, examples.length + 1)
    await cluster.killLeader()
    for (const other of others) assert.deepEqual(other.lines.slice(1), [], 'a caller did not wait')
    running.pressEnter()
    await Promise.all([running.exits(), ...others.map(skipsJob)])
  }

  const [{ ran }] = await Promise.all([
    cluster.client.runOnce(id, () => {}, { rememberMs: DAY_MS, ...LONG_LEASE, signal }),
    finish(),
  ])
  assert.equal(ran, false)
  assert.equal((await cluster.client.get(`${id}/done`))?.text(), `${token}`)
}

/** Each example waits for a job when a node is paused. It must get its turn, and keep its lease for longer than the TTL. */
export async function outlastPause(scene: Scene, node: string): Promise<void> {
  const { cluster, examples } = scene
  const enqueue = async (example: Example) => {
    const id = `examples/paused/${node}/${example.name}`
    const blocker = await cluster.client.lock(id, LONG_LEASE)
    const program = startJob(scene, example, id)
    program.pressEnter()
    await queued(cluster, id, 2)
    return { name: example.name, blocker, program }
  }
  const waiters = await Promise.all(examples.map(enqueue))
  using _pause = cluster.pause(node)
  await Promise.all(
    waiters.map(async ({ name, blocker, program }) => {
      await blocker.release()
      const releasedAt = performance.now()
      tokenIn(await program.line(1), 'running the job')
      const waitedMs = Math.round(performance.now() - releasedAt)
      console.log(`      ${name} had its turn after ${waitedMs} ms`)
      assert.ok(waitedMs < FAILOVER_MS, `${name} waited too long`)
      await setTimeout(EXPIRY_MS)
      program.pressEnter()
      await program.exits()
    }),
  )
}

/** An example whose lease is revoked must stop working, and leave its job to the next caller. */
export async function loseLeases(scene: Scene): Promise<void> {
  const { client } = scene.cluster
  const lose = async (example: Example): Promise<void> => {
    const id = `examples/lost/${example.name}`
    const program = startJob(scene, example, id)
    program.pressEnter()
    const token = tokenIn(await program.line(1), 'running the job')
    for await (const { lease } of client.scan({ prefix: `${id}/` })) await client.revokeLease(lease!)
    await program.exits(1)
    const { result } = await client.runOnce(id, (lock) => lock.token > token, {
      rememberMs: DAY_MS,
      ...LONG_LEASE,
    })
    assert.equal(result, true)
  }
  await Promise.all(scene.examples.map(lose))
}

function startJob({ cluster, signal }: Scene, example: Example, id: string): Program {
  return new Program([...example.command('job'), id], example.dir, cluster.env, signal)
}

async function skipsJob(program: Program): Promise<void> {
  assert.equal(await program.line(1), DONE)
  await program.exits()
}

async function queued({ client }: SecureCluster, name: string, count: number): Promise<void> {
  await until(
    `${count} callers of ${name}`,
    async () => (await client.count({ prefix: `${name}/` })) === count,
  )
}

function tokenIn(line: string, activity: string): number {
  const [, token] =
    new RegExp(`^${activity} with token (\\d+);`).exec(line) ?? assert.fail(`not ${activity}: ${line}`)
  return Number(token)
}
