import assert from 'node:assert/strict'
import type { Example } from './examples.ts'
import { Program } from './program.ts'
import type { SecureCluster } from './secure-cluster.ts'

/** The lines of input that wait for each counter, so that it always has a write in flight. */
const BACKLOG = 50

/**
 * All examples increment one counter while its leaders are killed. Together, they must see every sum from 1 to the
 * number of their input lines once: a write that is applied twice leaves a gap, and a lost one repeats a sum.
 */
export async function countThroughKills(
  cluster: SecureCluster,
  examples: readonly Example[],
  kills: number,
  signal: AbortSignal,
): Promise<void> {
  const programs = examples.map((each) => new Program(each.command('counter'), each.dir, cluster.env, signal))
  const progress = () => Promise.all(programs.map((program) => program.line(program.lines.length + 5)))
  let isKilling = true

  async function kill(): Promise<void> {
    await progress()
    for (let count = 1; count <= kills; count++) {
      await cluster.killLeader()
      await progress()
      if (count % 10 === 0) console.log(`      ${count} leaders killed`)
    }
  }

  async function feed(program: Program): Promise<void> {
    let sent = 0
    for (; isKilling; sent++) {
      if (sent >= BACKLOG) await program.line(sent - BACKLOG)
      program.pressEnter()
    }
    program.endInput()
    await program.exits()
    assert.equal(program.lines.length, sent)
  }

  // Even after a failure, the killed node must be back before the next check starts.
  const results = await Promise.allSettled([kill().finally(() => (isKilling = false)), ...programs.map(feed)])
  for (const result of results) if (result.status === 'rejected') throw result.reason

  const sums = programs.flatMap(({ lines }) => lines.map(Number)).sort((a, b) => a - b)
  const wrong = sums.findIndex((sum, index) => sum !== index + 1)
  assert.equal(wrong, -1, `increment ${wrong + 1} returned ${sums[wrong]}`)
  assert.equal((await cluster.client.get('examples/counter'))?.text(), `${sums.length}`)
  const shares = examples.map(({ name }, index) => `${name} ${programs[index]!.lines.length}`)
  console.log(`      ${sums.length} increments: ${shares.join(', ')}`)
}
