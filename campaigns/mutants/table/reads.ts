import { COUNTEREXAMPLES, model, tests, type Mutant } from '../mutant.ts'

/** Bugs in linearizable reads (§6.4). */
export const READS: readonly Mutant[] = [
  {
    name: 'read-before-term-commits',
    mistake:
      'A new leader serves reads before its term’s first commit establishes the commit index (§6.4, step 1)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    return log.termAt(commitIndex) === currentTerm\n`,
        replace: `    return log.termAt(commitIndex) !== undefined && currentTerm > 0\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-before-its-index-is-applied',
    mistake: 'A confirmed read is served before the state machine reaches the read index (§6.4, step 4)',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `    while (this.#confirmed.length > 0 && this.#confirmed[0]!.index <= state.lastApplied)`,
        replace: `    while (this.#confirmed.length > 0 && state.lastApplied >= 0)`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-without-quorum',
    mistake: 'A leader reads its own state without confirming that it is still the leader (§6.4, step 3)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#confirmReads()
`,
        replace: `    if (this.#reads.confirm(this.#reads.context)) this.startReadRound()
`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'read-confirmed-by-earlier-replies',
    mistake: 'Acknowledgments sent before a read are used to confirm it (§6.4, step 3)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    progress.readContext = Math.max(progress.readContext, reply.readContext)`,
        replace: `    progress.readContext = Math.max(this.#reads.context, reply.readContext)`,
      },
    ],
    caughtBy: tests('raft/read-index'),
  },
  {
    name: 'read-joins-round-under-way',
    mistake: 'A read joins a round that started before it arrived',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `  add(id: number, isEarly = false): void {\n    this.#waiting.push(id)\n`,
        replace:
          `  add(id: number, isEarly = false): void {\n` +
          `    if (this.#inFlight.length === 0) this.#waiting.push(id)\n` +
          `    else this.#inFlight[0] = { ...this.#inFlight[0]!, ids: [...this.#inFlight[0]!.ids, id] }\n`,
      },
    ],
    caughtBy: tests('raft/read-index'),
  },
  {
    name: 'read-at-what-is-applied',
    mistake: 'The read index is the leader’s applied index instead of its commit index (§6.4, step 2)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#reads.start(this.#state.commitIndex)
`,
        replace: `    this.#reads.start(this.#state.lastApplied)
`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-served-by-follower',
    mistake: 'A node that is not, or no longer, the leader serves a linearizable read from its own state',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `        else this.#state.output.refuseReads([input.id])\n`,
        replace: `        else this.#state.output.serveReads([input.id])\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'reads-forgotten-at-step-down',
    mistake: 'Pending reads never get a response when the leader steps down',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#state.output.refuseReads(this.#reads.takeAll())\n`,
        replace: `    this.#reads.takeAll()\n`,
      },
    ],
    caughtBy: tests('raft/read-index'),
  },
  {
    name: 'pipelined-round-confirmed-early',
    mistake: 'The replies to one read round also confirm the later rounds in flight',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `this.#inFlight[0]!.context <= context`,
        replace: `(this.#inFlight[0]!.context <= context || this.#inFlight.length < before)`,
      },
    ],
    caughtBy: tests('raft/read-index'),
  },
  {
    name: 'pipelined-on-busy-network',
    mistake: 'A follower mistakes a busy leader for a distant one, and sends it more requests',
    edits: [
      {
        file: 'src/replica/driver.ts',
        find: `!deps.notes.lifecycle.isNetworkFast && deps.guard`,
        replace: `deps.guard`,
      },
    ],
    caughtBy: tests('replica/regions.slow'),
  },
]
