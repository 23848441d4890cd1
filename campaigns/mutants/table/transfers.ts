import { model, tests, type Mutant } from '../mutant.ts'

/** Leadership transfer bugs (§3.10). */
export const TRANSFERS: readonly Mutant[] = [
  {
    name: 'proposals-during-a-transfer',
    mistake: 'A leader accepts proposals during a transfer, so its successor never catches up (§3.10)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `        if (this.#role instanceof Leader && !this.#state.transferring) {`,
        replace: `        if (this.#role instanceof Leader) {`,
      },
    ],
    caughtBy: tests('raft/transfer'),
  },
  {
    name: 'successor-lacks-entries',
    mistake:
      'A node is told to campaign before it has caught up, so it cannot win and there is no leader (§3.10)',
    edits: [
      {
        file: 'src/raft/transfer.ts',
        find: `      if (!alive || this.#progress.get(to)?.matchIndex !== log.lastIndex) continue\n`,
        replace: `      if (!alive) continue\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'hands-over-before-the-commit',
    mistake:
      'A leader is replaced while clients are still waiting, so they never learn the outcome of their writes',
    edits: [
      {
        file: 'src/raft/transfer.ts',
        find: `    if (commitIndex < log.lastIndex) return\n`,
        replace: `    if (commitIndex > log.lastIndex) return\n`,
      },
    ],
    caughtBy: tests('raft/transfer'),
  },
  {
    name: 'transfer-never-given-up',
    mistake: 'A leader whose successor never takes over refuses proposals forever (§3.10)',
    edits: [
      {
        file: 'src/raft/transfer.ts',
        find: `    if (this.#state.transferring && ++this.#ticks >= this.#state.options.electionTicks) this.end()\n`,
        replace: `    this.#ticks++\n`,
      },
    ],
    caughtBy: tests('raft/transfer'),
  },
  {
    name: 'successor-is-not-answered',
    mistake:
      'The successor does not flag its election as a transfer, so nodes in contact with the leader ignore it',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    this.#isTransfer = role === 'successor'
`,
        replace: `    this.#isTransfer = false
`,
      },
    ],
    caughtBy: tests('raft/transfer'),
  },
]
