import { simulation, swarm, tests, type Mutant } from '../mutant.ts'

/** State machine bugs: exactly-once semantics (§6.3), checkpoints and determinism. */
export const SESSIONS: readonly Mutant[] = [
  {
    name: 'nondeterministic-apply',
    mistake: 'Applying an entry reads the local clock (§6.3: time goes through the log)',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `      this.#sessions.advanceTime(clusterTimeMs)\n`,
        replace: `      this.#sessions.advanceTime(Math.round(clusterTimeMs + performance.now()))\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'apply-depends-on-cache',
    mistake: 'An entry’s effect depends on what the node happens to have in memory',
    edits: [
      {
        file: 'src/kv/key-space.ts',
        find: `    if (cells.valueLength(cell) === 0) return NO_VALUE\n`,
        replace: `    if (cells.valueLength(cell) === 0 || (cells.cached(cell) === 0 && this.#newRows.bytes > 0)) return NO_VALUE\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'retry-applied-again',
    mistake:
      'The state machine does not detect duplicate commands, so a retry after a leader change is applied twice (§6.3)',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `    if (response !== undefined) return { outcome: 'duplicate', response }\n`,
        replace: `    if (response !== undefined && response.sequence > sequence) return { outcome: 'duplicate', response }\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'reused-sequence-ignores-value',
    mistake: 'A put of another value with the same sequence number is taken for a retry',
    edits: [
      {
        file: 'src/kv/commands/checksum.ts',
        find: `addBytes(addBytes(sum, key), value)`,
        replace: `addBytes(addBytes(sum, key), value.subarray(0, 0))`,
      },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'retry-refused-as-reused',
    mistake: 'A stored checksum is read with too few bits, so a retry after a restart is refused',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `checksum = reader.fixed32()`,
        replace: `checksum = reader.fixed32() & 0xffff`,
      },
    ],
    caughtBy: tests('kv/sequence-reuse'),
  },
  {
    name: 'retry-across-upgrade-refused',
    mistake: 'The retry of a write that was applied without a checksum is refused',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `response?.checksum && `,
        replace: `response && `,
      },
    ],
    caughtBy: tests('kv/sequence-reuse'),
  },
  {
    name: 'only-last-answer-remembered',
    mistake: 'A session remembers only its newest response, although it has many writes in flight (§6.3)',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `    this.#responses.set(response.sequence, response)\n`,
        replace: `    this.#responses.clear()\n    this.#responses.set(response.sequence, response)\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'failed-cas-not-remembered',
    mistake:
      'The response to a failed compare-and-swap is not kept, so a retry may succeed after the client saw it fail',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `    this.#sessions.keep(session, response)\n`,
        replace: `    if (succeeded) this.#sessions.keep(session, response)\n`,
      },
    ],
    caughtBy: tests('kv/sessions'),
  },
  {
    name: 'acknowledged-sequence-applied-again',
    mistake:
      'A late duplicate of a write whose response was acknowledged and discarded is applied again (§6.3)',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `    if (sequence < session.firstUnacked) {`,
        replace: `    if (sequence < firstUnacked) {`,
      },
    ],
    caughtBy: tests('kv/sessions'),
  },
  {
    name: 'session-table-lost-on-restart',
    mistake: 'Sessions do not survive a restart (§6.3)',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find:
          `    const sessions = await Sessions.restore(reader, limits)\n` +
          `    if (sessions.hash !== meta.sessionsHash)\n` +
          `      throw damaged(META_KEY, 'the sessions do not match the stored hash')\n`,
        replace: `    const sessions = new Sessions(limits)\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'evicted-session-treated-as-new',
    mistake: 'An unknown session is recreated, so writes from its lost predecessor are applied again (§6.3)',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find:
          `    const session = this.#sessions.get(command.session)\n` +
          `    if (session === undefined || !session.belongsTo(command.user))\n` +
          `      return refuse(unknownSession(command.session))\n`,
        replace:
          `    if (!this.#sessions.has(command.session)) this.open(command.session, 0, command.user)\n` +
          `    const session = this.#sessions.get(command.session)!\n`,
      },
    ],
    caughtBy: tests('kv/sessions'),
  },
  {
    name: 'activity-dated-back',
    mistake:
      'A session’s idle time starts at the timestamp before its last command, which may be old, so it expires while in use',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `      this.#clusterTimeMs = clusterTimeMs\n      this.#sessions.advanceTime(clusterTimeMs)\n`,
        replace: `      this.#sessions.advanceTime(clusterTimeMs, this.#clusterTimeMs)\n      this.#clusterTimeMs = clusterTimeMs\n`,
      },
      {
        file: 'src/kv/sessions.ts',
        find: `  advanceTime(clusterTimeMs: number): void {\n`,
        replace: `  advanceTime(clusterTimeMs: number, before: number): void {\n`,
      },
      {
        file: 'src/kv/sessions.ts',
        find: `this.#recordTimestamp(session, clusterTimeMs)\n`,
        replace: `this.#recordTimestamp(session, before)\n`,
      },
    ],
    caughtBy: tests('kv/sessions'),
  },
  {
    name: 'applied-index-ahead-of-data',
    mistake:
      'A checkpoint records the applied index at write time, but contains the data from when it was frozen',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `    const meta = encodeMeta({\n      applied: this.#applied,\n`,
        replace: `    const encoded = (): Uint8Array => encodeMeta({\n      applied: this.#applied,\n`,
      },
      {
        file: 'src/kv/state-machine.ts',
        find: `bytes: bytes + meta.length,`,
        replace: `bytes,`,
      },
      {
        file: 'src/kv/state-machine.ts',
        find: `      yield [META_KEY, meta]\n`,
        replace: `      yield [META_KEY, encoded()]\n`,
      },
    ],
    caughtBy: tests('kv/checkpoint'),
  },
  {
    name: 'checkpoint-not-atomic',
    mistake: 'The applied index is not written in the same batch as its data',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: `    for (const change of this.#summaries!.track(final, summaries)) if (batch.add(change)) await this.pause().then(advanced)\n`,
        replace:
          `    for (const change of this.#summaries!.track(final, summaries)) {\n` +
          `      await batch.write()\n` +
          `      batch = new SlicedBatch(this.#requireDatabase().batch())\n` +
          `      batch.add(change)\n` +
          `    }\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'summary-keeps-deleted-row',
    mistake: 'A checkpoint deletes a row without recording that in its summary',
    edits: [
      {
        file: 'src/storage/state/row-summaries.ts',
        find: `      if (this.#stored.has(bucket)) changed.add(bucket)\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('replica/quick-start.slow'),
  },
  {
    name: 'change-lost-during-checkpoint',
    mistake: 'Writes made while a checkpoint is being flushed end up in neither that checkpoint nor the next',
    edits: [
      {
        file: 'src/kv/rows/new-rows.ts',
        find: `    this.#rows = this.#rows.slice(this.#frozen)\n    this.#first += this.#frozen\n`,
        replace: `    this.#first += this.#rows.length\n    this.#rows = []\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'cluster-time-goes-back',
    mistake: 'Time in the log can go backward, because a new leader’s timestamp is accepted unchecked',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `    if (clusterTimeMs > this.#clusterTimeMs) {`,
        replace: `    if (clusterTimeMs !== this.#clusterTimeMs) {`,
      },
    ],
    caughtBy: tests('kv/operations'),
  },
  {
    name: 'session-outlives-its-stream',
    mistake: 'Copies of a virtual machine go on in the same session',
    edits: [
      { file: 'src/client/dispatch/session.ts', find: `session.stream !== stream ||`, replace: `!stream ||` },
      {
        file: 'src/client/dispatch/dispatcher.ts',
        find: `if (session.stream !== stream) continue`,
        replace: ``,
      },
    ],
    caughtBy: tests('client/once-rules', 'client/session'),
  },
]
