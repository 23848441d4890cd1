import type { EventEmitter } from 'node:events'
import type { Reporter } from './reporter.ts'

/** The leader that a client is connected to. */
export interface ConnectedLeader {
  readonly id: string
  readonly term: number
  /** The address that the client dialed: the leader's own, or that of a node or proxy that forwards to it. */
  readonly endpoint: string
}

/** Events emitted by a client. `connect` and `disconnect` alternate. */
export interface ClientEvents {
  /** The client has connected to the leader. */
  connect: [leader: ConnectedLeader]
  /** The client has lost its connection to the leader, or was closed. */
  disconnect: [reason: Error]
  /** The client has connected to its first leader, or to the leader of a new term. */
  leader: [leader: ConnectedLeader]
}

const EVENTS: readonly string[] = ['connect', 'disconnect', 'leader'] satisfies (keyof ClientEvents)[]

/** Turns connection state changes into events and log messages. */
export class ConnectionState {
  /** Only emitters with listeners, so that a namespace without any can be garbage collected. */
  readonly #emitters = new Set<EventEmitter>()
  readonly #onListenerAdded: () => void
  readonly #reporter: Reporter
  #connected = false
  #leader: ConnectedLeader | undefined

  /** @param onListenerAdded called when a listener is added for a client event */
  constructor(reporter: Reporter, onListenerAdded: () => void) {
    this.#onListenerAdded = onListenerAdded
    this.#reporter = reporter
  }

  get connected(): boolean {
    return this.#connected
  }

  /** Makes a client or one of its namespaces emit these events. */
  attach(emitter: EventEmitter): void {
    emitter.on('newListener', (event: string) => {
      if (!EVENTS.includes(event)) return
      this.#emitters.add(emitter)
      this.#onListenerAdded()
    })
    emitter.on('removeListener', () => {
      if (EVENTS.every((event) => emitter.listenerCount(event) === 0)) this.#emitters.delete(emitter)
    })
  }

  up(leader: ConnectedLeader): void {
    const isNew = leader.id !== this.#leader?.id || leader.term !== this.#leader.term
    const fields = { leader: leader.id, term: leader.term, endpoint: leader.endpoint }
    if (!this.#connected) {
      this.#emit('connect', leader)
      this.#reporter.log('info', fields, 'connected')
    }
    if (isNew) this.#emit('leader', leader)
    if (isNew && this.#leader !== undefined) this.#reporter.log('info', fields, 'leader changed')
    this.#connected = true
    this.#leader = leader
  }

  down(reason: Error, level: 'info' | 'warn' = 'warn'): void {
    if (!this.#connected) return
    this.#connected = false
    this.#emit('disconnect', reason)
    this.#reporter.log(level, { endpoint: this.#leader?.endpoint, reason: reason.message }, 'disconnected')
  }

  /** Deferred by a microtask: a listener may use or close the client, which is still switching streams. */
  #emit<Event extends keyof ClientEvents>(event: Event, ...values: ClientEvents[Event]): void {
    queueMicrotask(() => {
      for (const emitter of [...this.#emitters]) this.#reporter.emit(emitter, event, ...values)
    })
  }
}
