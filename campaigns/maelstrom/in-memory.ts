import { pino } from 'pino'
import type { ReadMode } from '../../src/tools/maelstrom/store.ts'
import { MaelstromNode } from '../../src/tools/maelstrom/node.ts'
import type { Body, Envelope } from '../../src/tools/maelstrom/protocol.ts'
import { ManualClock } from '../../test/support/manual-clock.ts'

const SILENT = pino({ level: 'silent' })
export const ELECTION_MS = 500

/** In-process nodes with a manual clock and a network that drops only what `passes` rejects. */
export class Nodes {
  readonly clock = new ManualClock()
  readonly ids: readonly string[]
  readonly nodes = new Map<string, MaelstromNode>()
  /** Messages sent to clients, in order. */
  readonly clientMessages: Envelope[] = []
  /** Whether a message gets through. */
  passes: (envelope: Envelope) => boolean = () => true
  #lastId = 0

  constructor(count: number, reads: ReadMode = 'index') {
    this.ids = Array.from({ length: count }, (_, index) => `n${index}`)
    for (const id of this.ids) this.nodes.set(id, this.#newNode(reads))
  }

  /** Starts the nodes and waits until they agree on a leader. Returns its id and a follower's. */
  async start(): Promise<{ leader: string; follower: string }> {
    for (const id of this.ids) this.sendRequest(id, { type: 'init', node_id: id, node_ids: this.ids })
    await this.clock.settle()
    for (let tries = 0; tries < 20; tries++) {
      await this.clock.advance(ELECTION_MS / 2)
      const leader = this.leader
      const follower = this.ids.find((id) => id !== leader)
      if (leader !== undefined) return { leader, follower: follower ?? leader }
    }
    throw new Error('no leader was elected')
  }

  /** The leader that all nodes follow, or undefined if they disagree. */
  get leader(): string | undefined {
    const known = new Set([...this.nodes.values()].map((node) => node.status?.leader))
    return known.size === 1 ? [...known][0] : undefined
  }

  /** Sends a request and returns its id. */
  sendRequest(id: string, body: Body): number {
    const msg_id = ++this.#lastId
    this.send({ src: 'c1', dest: id, body: { ...body, msg_id } })
    return msg_id
  }

  /** Sends a request and waits for the given time. Resolves to the reply, or undefined if there is none yet. */
  async reply(id: string, body: Body, milliseconds = 100): Promise<Body | undefined> {
    const request = this.sendRequest(id, body)
    await this.clock.advance(milliseconds)
    return this.replyTo(request)
  }

  replyTo(request: number): Body | undefined {
    const found = this.clientMessages.filter(({ body }) => body.in_reply_to === request)
    if (found.length > 1) throw new Error(`request ${request} has ${found.length} replies`)
    return found[0]?.body
  }

  send(envelope: Envelope): void {
    void this.nodes.get(envelope.dest)!.receive(envelope)
  }

  /** Simulates a crash: the node loses all its state. */
  restart(id: string): void {
    this.nodes.set(id, this.#newNode('index'))
    this.sendRequest(id, { type: 'init', node_id: id, node_ids: this.ids })
  }

  #newNode(reads: ReadMode): MaelstromNode {
    const node = new MaelstromNode({
      settings: { reads, heartbeatMs: 50, electionMs: ELECTION_MS },
      clock: this.clock,
      logger: SILENT,
      send: (envelope) => {
        if (this.nodes.get(envelope.src) !== node) return
        if (!this.nodes.has(envelope.dest)) this.clientMessages.push(envelope)
        else if (this.passes(envelope)) this.clock.soon(() => this.send(envelope))
      },
    })
    return node
  }
}
