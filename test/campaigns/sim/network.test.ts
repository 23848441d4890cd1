import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Events } from '../../../campaigns/sim/engine/events.ts'
import { Network, type PortHandler } from '../../../campaigns/sim/engine/network.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'

const FRAMES = 40
const noop = (): void => {}

/** Sends numbered frames amid faults, and returns the numbers that arrive. */
function transmit(seed: number): number[] {
  const events = new Events()
  const rng = Rng.of(seed, 'faults')
  const network = new Network(events, Rng.of(seed, 'network'), 5, { delivered: noop, lost: noop })
  const sender = new Process('a', events)
  const received: number[] = []
  const accept: PortHandler = (stream) =>
    stream.listen({ message: (frame) => void received.push(frame[0]!), ended: noop, closed: noop })
  network.listen('b:1', new Process('b', events), new Map([['/path', accept]]))
  const stream = network.dialer(sender, 50)('b:1', '/path', { message: noop, closed: noop })
  for (let number = 0; number < FRAMES; number++)
    events.after(5 * number, () => stream.send(Uint8Array.of(number)))
  const faults = [
    () => {
      network.block('a', 'b')
      events.after(rng.between(0, 60), () => network.unblock('a', 'b'))
    },
    () => void (network.link('a', 'b').addedMs = rng.between(0, 100)),
    () => network.reset('a', 'b'),
    () => network.died(sender, rng.chance(0.5)),
    () => stream.abort(),
  ]
  for (let i = 0; i < 5; i++) events.after(rng.between(0, 5 * FRAMES), rng.pick(faults))
  while (events.next(10_000));
  return received
}

describe('a simulated stream', () => {
  it('may lose its last frames, but never one before a frame that arrives', () => {
    const lengths = new Set<number>()
    for (let seed = 1; seed <= 3000; seed++) {
      const received = transmit(seed)
      assert.deepEqual(received, [...received.keys()], `seed ${seed}`)
      lengths.add(received.length)
    }
    assert.equal(lengths.size, FRAMES + 1)
  })
})
