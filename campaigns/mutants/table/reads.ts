import { model, tests, type Mutant } from '../mutant.ts'

/** Mistakes in linearizable reads (§6.4). */
export const READS: readonly Mutant[] = [
  {
    name: 'read-before-term-commits',
    mistake:
      'A new leader serves reads before its term’s first commit tells it what is committed (§6.4, step 1)',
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
    mistake: 'A confirmed read is answered from a state machine that has not got there (§6.4, step 4)',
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
    mistake: 'A leader reads from its own state without asking whether it still leads (§6.4, step 3)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#confirmReads() // a cluster of one needs no replies\n`,
        replace: `    if (this.#reads.confirm(this.#reads.context)) this.#beginReads()\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-confirmed-by-earlier-replies',
    mistake: 'Acknowledgements that were sent before the read confirm it (§6.4, step 3)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    progress.readContext = Math.max(progress.readContext, reply.readContext)`,
        replace: `    progress.readContext = Math.max(this.#reads.context, reply.readContext)`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-joins-round-under-way',
    mistake: 'A read shares a round that had begun before it came',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `  add(id: number): void {\n    this.#waiting.push(id)\n`,
        replace:
          `  add(id: number): void {\n` +
          `    if (this.#underWay === undefined) this.#waiting.push(id)\n` +
          `    else this.#underWay = { ...this.#underWay, ids: [...this.#underWay.ids, id] }\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-at-what-is-applied',
    mistake: 'The read index is what the leader has applied, not what is committed (§6.4, step 2)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#reads.begin(this.#state.commitIndex)\n`,
        replace: `    this.#reads.begin(this.#state.lastApplied)\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'read-served-by-follower',
    mistake: 'Who does not lead (any more) serves a linearizable read from its own state',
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
    mistake: 'Reads that wait at a leader that steps down get no answer at all',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#state.output.refuseReads(this.#reads.takeAll())\n`,
        replace: `    this.#reads.takeAll()\n`,
      },
    ],
    caughtBy: tests('raft/read-index'),
  },
]
