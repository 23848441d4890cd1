import type { World } from '../world.ts'
import type { Fault } from './fault.ts'

/** Closes a client's session while it is in use. */
const closed: Fault<World> = {
  name: 'session-closed',
  weight: 2,
  minNodes: 1,
  durationMs: 0,
  apply(world, rng) {
    const store = world.node(world.leaderOrAny(rng)).store
    const session = world.anySession(rng)
    if (store === undefined || session === undefined) return undefined
    store.changeSession({ type: 'close', session }, { succeed() {}, fail() {} })
    return undefined
  },
}

/** A client sends no requests for a while, so its session may expire. */
const idle: Fault<World> = {
  name: 'idle-client',
  weight: 2,
  minNodes: 1,
  durationMs: 4000,
  apply(world, rng) {
    const client = rng.pick(world.clients)
    client.rest()
    return () => client.resumeWorkload()
  },
}

/** Pauses a client's process for a while, after which it resumes with stale state. */
const paused: Fault<World> = {
  name: 'client-pause',
  weight: 2,
  minNodes: 1,
  durationMs: 2000,
  apply(world, rng) {
    const client = rng.pick([...world.clients, ...world.takers])
    client.pause()
    return () => client.resume()
  },
}

export const SESSION_FAULTS: readonly Fault<World>[] = [closed, idle, paused]
