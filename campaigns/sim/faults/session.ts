import type { World } from '../world.ts'
import type { Fault } from './fault.ts'

/** Closes a client's session while it is in use. */
const closed: Fault<World> = {
  name: 'session-closed',
  weight: 2,
  leastNodes: 1,
  lastsMs: 0,
  apply(world, dice) {
    const store = world.node(world.leaderOrAny(dice)).store
    const session = world.anySession(dice)
    if (store === undefined || session === undefined) return undefined
    store.changeSession({ type: 'close', session }, { succeed() {}, fail() {} })
    return undefined
  },
}

/** A client sends no requests for a while, so its session may expire. */
const idle: Fault<World> = {
  name: 'idle-client',
  weight: 2,
  leastNodes: 1,
  lastsMs: 4000,
  apply(world, dice) {
    const client = dice.pick(world.clients)
    client.rest()
    return () => client.goOn()
  },
}

/** Pauses a client's process for a while, after which it resumes with stale state. */
const paused: Fault<World> = {
  name: 'client-pause',
  weight: 2,
  leastNodes: 1,
  lastsMs: 2000,
  apply(world, dice) {
    const client = dice.pick([...world.clients, ...world.takers])
    client.pause()
    return () => client.resume()
  },
}

export const SESSION_FAULTS: readonly Fault<World>[] = [closed, idle, paused]
