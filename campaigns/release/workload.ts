// Applications that write, lock and run jobs, and check what they see. No call may fail.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient } from '../../src/index.ts'
import { until } from '../../test/support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

/** How long a lock's holder or a job works, so that a second one would overlap it. */
const WORK_MS = 20
const BATCH_JOBS = 50

interface Application {
  readonly name: string
  readonly client: BalsaClient
  readonly counts: { writes: number; locks: number; jobs: number }
}

export class Workload {
  readonly #applications: readonly Application[]
  /** The ids of the jobs whose tasks have started. */
  readonly #jobs = new Set<string>()
  #holder: string | undefined
  #lastToken = 0

  /** @param clients by the name of their library */
  constructor(clients: Readonly<Record<string, BalsaClient>>) {
    this.#applications = Object.entries(clients).map(([name, client]) => ({
      name,
      client,
      counts: { writes: 0, locks: 0, jobs: 0 },
    }))
  }

  get summary(): string {
    return this.#applications
      .map(
        ({ name, counts: { writes, locks, jobs } }) =>
          `The ${name} library: ${writes} increments, ${locks} locks, ${jobs} jobs.`,
      )
      .join('\n')
  }

  /** Rejects at the first broken guarantee. */
  async run(isDone: () => boolean): Promise<void> {
    const repeat = async (step: () => Promise<void>): Promise<void> => {
      while (!isDone()) await step()
    }
    await Promise.all([
      repeat(() => this.#raceForJob()),
      ...this.#applications.map(async (application) => {
        const { name, client } = application
        await using lock = await client.lock(`held/${name}`)
        await Promise.all([repeat(() => this.#write(application)), repeat(() => this.#takeTurn(application))])
        lock.signal.throwIfAborted()
        const keys = await client.scan({ prefix: `held/${name}/` }).toArray()
        assert.deepEqual(
          keys.map(({ createRevision }) => createRevision),
          [lock.token],
          `the ${name} library lost its lock`,
        )
      }),
    ])
    for (const application of this.#applications) await this.#verify(application)
  }

  /** Waits until each library has written, locked and run a job again. */
  async progress(): Promise<void> {
    const all = () => this.#applications.flatMap(({ counts }) => Object.values(counts))
    const before = all()
    // The next call to finish may have started earlier.
    await until('writes, locks and jobs', () => all().every((count, i) => count > before[i]! + 1), {
      evidence: () => `\n${this.summary}`,
    })
  }

  async #write({ name, client, counts }: Application): Promise<void> {
    const value = await client.increment(`writes/${name}`)
    assert.equal(
      value,
      ++counts.writes,
      `increment ${counts.writes} of the ${name} library returned ${value}`,
    )
  }

  async #takeTurn({ name, client, counts }: Application): Promise<void> {
    await client.lock('turns', async ({ token }) => {
      assert.equal(this.#holder, undefined, 'both libraries hold the lock')
      assert.ok(token > this.#lastToken, `fencing token ${token} follows ${this.#lastToken}`)
      this.#holder = name
      this.#lastToken = token
      await sleep(WORK_MS)
      this.#holder = undefined
    })
    counts.locks++
  }

  async #raceForJob(): Promise<void> {
    const number = this.#jobs.size
    const id = `jobs/${number}`
    const calls = this.#applications.map(async (application, i, all) => {
      // Between real races, each is late in turn, or the quicker library would run every job.
      if (number % (all.length + 1) === i) await until(`${id} to start`, () => this.#jobs.has(id))
      return this.#runJob(application, id)
    })
    const runs = (await Promise.all(calls)).filter(Boolean).length
    assert.equal(runs, 1, `${runs} callers reported running ${id}`)
  }

  async #runJob({ client, counts }: Application, id: string): Promise<boolean> {
    const { ran } = await client.runOnce(
      id,
      async () => {
        assert.ok(!this.#jobs.has(id), `${id} ran twice`)
        this.#jobs.add(id)
        await sleep(WORK_MS)
        counts.jobs++
      },
      { rememberMs: DAY_MS },
    )
    return ran
  }

  /** The last write is still there, and every job is remembered, whichever library ran it. */
  async #verify(application: Application): Promise<void> {
    const { name, client, counts } = application
    assert.equal((await client.get(`writes/${name}`))?.text(), `${counts.writes}`)
    const ids = [...this.#jobs]
    while (ids.length > 0)
      await Promise.all(ids.splice(0, BATCH_JOBS).map((id) => this.#runJob(application, id)))
    const done = new Set<string>()
    for await (const { id, state } of client.jobs('jobs/')) if (state === 'done') done.add(id)
    assert.deepEqual(done, this.#jobs)
  }
}
