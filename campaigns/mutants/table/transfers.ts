import { model, swarm, tests, type Mutant } from '../mutant.ts'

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
  {
    name: 'slow-leader-stays',
    mistake: 'A leader never hands over to a faster voter',
    edits: [
      {
        file: 'src/replica/lifecycle/leader-priority.ts',
        find: `faster.includes(peer.id) || `,
        replace: ``,
      },
    ],
    caughtBy: swarm('slow-nodes'),
  },
  {
    name: 'slow-leader-ignores-own-disk',
    mistake: 'A leader with a slow disk looks fast, because its followers are a majority',
    edits: [
      {
        file: 'src/replica/speed/comparison.ts',
        find: `this.#sync(leader)[bound]`,
        replace: `0`,
      },
    ],
    caughtBy: swarm('slow-nodes'),
  },
  {
    name: 'slow-leader-circles',
    mistake: 'A leader hands over to voters that are no faster',
    edits: [
      {
        file: 'src/replica/speed/survey.ts',
        find: `comparison.isClearlyFaster(id, this.#leader)`,
        replace: `!comparison.isClearlyFaster(this.#leader, id)`,
      },
    ],
    caughtBy: tests('replica/speed/survey'),
  },
  {
    name: 'slow-leader-counts-load',
    mistake: 'A busy event loop counts as a slow link',
    edits: [
      {
        file: 'src/replica/speed/estimates.ts',
        find: `ms - busyMs[0] - busyMs[1]`,
        replace: `ms`,
      },
    ],
    caughtBy: tests('replica/speed/estimates'),
  },
  {
    name: 'slow-leader-misses-loss',
    mistake: 'Round trips are counted instead of weighted, which hides packet loss',
    edits: [
      {
        file: 'src/replica/speed/estimates.ts',
        find: `ms + pauseMs,`,
        replace: `pauseMs,`,
      },
    ],
    caughtBy: tests('replica/speed/estimates'),
  },
  {
    name: 'slow-leader-overrules-operator',
    mistake: 'A new leader does not learn that an operator chose it',
    edits: [
      {
        file: 'src/wire/peers/message.ts',
        find: `message.isManual === true`,
        replace: `false`,
      },
    ],
    caughtBy: tests('replica/speed/handover.slow'),
  },
  {
    name: 'slow-leader-picks-slow-successor',
    mistake: 'A stopping leader hands over to a slow node',
    edits: [
      {
        file: 'src/replica/lifecycle/leadership-transfer.ts',
        find: `? successors : fast`,
        replace: `? successors : best`,
      },
    ],
    caughtBy: tests('replica/speed/handover.slow'),
  },
  {
    name: 'slow-leader-blames-itself-for-snapshot',
    mistake: 'A leader whose snapshot fills its uplink hands over',
    edits: [
      {
        file: 'src/replica/speed/handover.ts',
        find: `if (this.#probe.mayBeCause) return 'suspectingSnapshot'`,
        replace: '',
      },
    ],
    caughtBy: swarm('bandwidth', 'no archive', 'no low-memory', 'no priorities', 'no standby'),
  },
  {
    name: 'slow-leader-blames-itself-for-upload',
    mistake: 'A leader whose uploads or responses fill its uplink hands over',
    edits: [
      {
        file: 'src/replica/speed/handover.ts',
        find: `isSurge && now - startedAt < SURGE_MS`,
        replace: `isSurge && now - startedAt < -SURGE_MS`,
      },
    ],
    caughtBy: tests('replica/speed/own-traffic.slow'),
  },
  {
    name: 'slow-leader-hides-behind-snapshot',
    mistake: 'A leader that really is slow stays while it sends a snapshot',
    edits: [
      {
        file: 'src/replica/speed/snapshot-probe.ts',
        find: `this.#snapshots.pause()`,
        replace: `this.#snapshots.resume()`,
      },
    ],
    caughtBy: tests('replica/speed/own-traffic.slow'),
  },
  {
    name: 'futile-handover-repeated',
    mistake: 'A new leader repeats the handover that did not help its predecessor',
    edits: [
      {
        file: 'src/replica/speed/speed-monitor.ts',
        find: `now, this.#slowLeader, this.#deps`,
        replace: `now, undefined, this.#deps`,
      },
    ],
    caughtBy: tests('replica/speed/own-traffic.slow'),
  },
  {
    name: 'slow-leader-gives-up-early',
    mistake: 'Both round trips of a transfer must fit in one election timeout',
    edits: [
      {
        file: 'src/raft/transfer.ts',
        find: `= true\n      this.#ticks = 0`,
        replace: `= true`,
      },
    ],
    caughtBy: tests('replica/speed/handover.slow'),
  },
]
