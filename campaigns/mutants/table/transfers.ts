import { model, tests, type Mutant } from '../mutant.ts'

/** Mistakes in transfers of leadership (§3.10). */
export const TRANSFERS: readonly Mutant[] = [
  {
    name: 'proposals-during-a-transfer',
    mistake: 'A leader that hands over still takes proposals: its successor never has everything (§3.10)',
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
      'A node is told to campaign before it has everything: it cannot win, and there is no leader (§3.10)',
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
      'A leader is replaced while clients still wait for it: they do not learn what became of their writes',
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
    mistake: 'A leader whose successor does not come up refuses proposals for ever (§3.10)',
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
      'The successor does not say that the leader wants the election: who hears that leader ignores it',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    this.#byTransfer = role === 'successor'\n`,
        replace: `    this.#byTransfer = false\n`,
      },
    ],
    caughtBy: tests('raft/transfer'),
  },
]
