import assert from 'node:assert/strict'
import type { BalsaClient } from '../../src/client/client.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { Outcome } from '../../test/support/manual-clock.ts'
import { Dice } from './engine/dice.ts'
import { runMicrotasks } from './engine/microtasks.ts'
import { Process } from './engine/process.ts'
import { planOf } from './plan.ts'
import { libraryIn } from './workload/library.ts'
import { World } from './world.ts'

/** A cluster on calm machines. A test makes the trouble itself. */
export class Calm {
  readonly world: World

  /** @param old nodes that run an older release until the test upgrades them */
  constructor(seed: number, nodes: number, old: readonly NodeId[] = []) {
    const upgrades = new Map(old.map((id) => [id, Infinity]))
    this.world = new World({ ...planOf(seed, { nodes: [nodes], faults: [] }), upgrades })
    for (const node of this.world.nodes) node.start()
    runMicrotasks()
  }

  /** The same with the simulator's own clients at work. */
  static underLoad(seed: number, nodes: number): Calm {
    const calm = new Calm(seed, nodes)
    for (const client of calm.world.clients) client.begin()
    runMicrotasks()
    return calm
  }

  /** The client library on a machine of its own. */
  client(name: string): BalsaClient {
    return libraryIn(new Process(name, this.world.events), this.world, this.world.ids, Dice.of(1, name))
  }

  /** Lets time pass, in milliseconds. */
  pass(milliseconds: number): void {
    runMicrotasks()
    const end = this.world.events.now + milliseconds
    while (this.world.events.next(end)) {
      assert.equal(this.world.breach, undefined, JSON.stringify(this.world.breach))
    }
  }

  /** Lets time pass until a call has succeeded. */
  done<T>(call: Promise<T>): T {
    const outcome = new Outcome(call)
    for (let waits = 0; !outcome.settled && waits < 1000; waits++) this.pass(10)
    if (outcome.error !== undefined) throw outcome.error
    assert.ok(outcome.settled, 'the call never settled')
    return outcome.value!
  }

  /** How the operations of the simulator's own clients ended, from a place in the history on. */
  outcomesSince(from: number): string[] {
    return this.world.history.slice(from).map(({ outcome }) => outcome.type)
  }
}
