import assert from 'node:assert/strict'
import type { ReadFrom } from '../../src/client/calls/arguments.ts'
import type { BalsaClient } from '../../src/client/client.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { Outcome } from '../../test/support/manual-clock.ts'
import { Rng } from './engine/rng.ts'
import { runMicrotasks } from './engine/microtasks.ts'
import { Process } from './engine/process.ts'
import { planOf } from './plan.ts'
import { createClient } from './workload/library.ts'
import { World } from './world.ts'
import type { Settings } from './settings.ts'

/** A simulated cluster with no scheduled faults. Tests inject their own. */
export class CalmCluster {
  readonly world: World

  /** @param down nodes that do not run until the test starts them */
  constructor(seed: number, nodes: number, down: readonly NodeId[] = [], settings: Partial<Settings> = {}) {
    this.world = new World({ ...planOf(seed, { nodes: [nodes], faults: [] }), ...settings })
    for (const node of this.world.nodes) if (!down.includes(node.id)) node.start()
    runMicrotasks()
  }

  /** Creates a cluster with the simulator's workload clients running. */
  static underLoad(seed: number, nodes: number): CalmCluster {
    const calm = new CalmCluster(seed, nodes)
    for (const client of calm.world.clients) client.start()
    runMicrotasks()
    return calm
  }

  /** Creates a library client on its own machine. */
  client(name: string, readFrom?: ReadFrom): BalsaClient {
    const { events, ids } = this.world
    return createClient(new Process(name, events), this.world, ids, Rng.of(1, name), undefined, { readFrom })
  }

  /** Advances virtual time. */
  advance(milliseconds: number): void {
    runMicrotasks()
    const end = this.world.events.now + milliseconds
    while (this.world.events.next(end)) {
      assert.equal(this.world.breach, undefined, JSON.stringify(this.world.breach))
    }
  }

  /** Advances virtual time until the call succeeds. Throws if it fails or never settles. */
  waitFor<T>(call: Promise<T>): T {
    const outcome = new Outcome(call)
    for (let waits = 0; !outcome.settled && waits < 1000; waits++) this.advance(10)
    if (outcome.error !== undefined) throw outcome.error
    assert.ok(outcome.settled, 'the call never settled')
    return outcome.value!
  }

  /** The outcome types of the workload's operations, starting at this index in the history. */
  outcomesSince(from: number): string[] {
    return this.world.history.slice(from).map(({ outcome }) => outcome.type)
  }
}
