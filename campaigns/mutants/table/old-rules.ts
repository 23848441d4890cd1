import { tests, type Mutant } from '../mutant.ts'

const RECORDED = tests('recorded/tails/entries')

/**
 * Each applies today's rule to an entry that was written at a lower level. The simulator writes no such entries. Some
 * multiply the level by 0, because an unused name would not compile.
 */
export const OLD_RULES: readonly Mutant[] = [
  // A write that a client saw refused is applied.
  {
    name: 'old-rule-limits',
    mistake: 'A quota or rate limit that was refused below level 8 is set',
    edits: [
      {
        file: 'src/kv/access/changes.ts',
        find: `featureLevel >= OldLevel.Limits && isLimitAction(action)`,
        replace: `isLimitAction(action)`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-issuers',
    mistake: 'An issuer that was refused below level 11 is trusted',
    edits: [
      {
        file: 'src/kv/access/changes.ts',
        find: `featureLevel >= OldLevel.Issuers && ISSUER_ACTIONS.has(action)`,
        replace: `ISSUER_ACTIONS.has(action)`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-names',
    mistake: 'A user whose name was refused below level 6 is added',
    edits: [
      {
        file: 'src/kv/access/changes.ts',
        find: `const allowsUnicode = featureLevel >= OldLevel.EtcdRules`,
        replace: `const allowsUnicode = featureLevel >= 0 * OldLevel.EtcdRules`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-issuer-url',
    mistake: "An issuer's new URL that was refused below level 14 is stored",
    edits: [
      {
        file: 'src/kv/access/issuers.ts',
        find: `featureLevel >= OldLevel.SignedTokens && existing?.bindings.length === 0`,
        replace: `featureLevel >= 0 * OldLevel.SignedTokens && existing?.bindings.length === 0`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-fast-writes',
    mistake: 'A fast write that a full session refused below level 2 is applied',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `command.fast === true && context.featureLevel >= OldLevel.FastWrites`,
        replace: `command.fast === true`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-token-changes',
    mistake: 'A change of tokens that was refused below level 14 is applied',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `context.featureLevel >= OldLevel.SignedTokens && TOKEN_ACTIONS.has(operation.action)`,
        replace: `TOKEN_ACTIONS.has(operation.action)`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-lease-limit',
    mistake: 'A grant that was refused at the lease limit below level 7 succeeds',
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: `(featureLevel >= OldLevel.Identity ? reservedLeases : 0)`,
        replace: `reservedLeases`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-lock-reserve',
    mistake: "A lock's lease that was refused below level 18 is granted from the reserve",
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: `featureLevel >= Level.Reserves && this.#reservedCount`,
        replace: `featureLevel >= 0 * Level.Reserves && this.#reservedCount`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-expiring-keys',
    mistake: 'An expiring key that could not be replaced at the lease limit below level 7 is replaced',
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: `full === undefined || featureLevel < OldLevel.Identity`,
        replace: `full === undefined`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-job-details',
    mistake: "A job's details that a quota refused below level 18 are stored",
    edits: [
      {
        file: 'src/kv/quota-meters.ts',
        find: `featureLevel < Level.Reserves`,
        replace: `featureLevel < 0 * Level.Reserves`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-guarded-put',
    mistake: 'A guarded put that was refused for its other branch below level 6 is applied',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `featureLevel < OldLevel.EtcdRules || keys.meters !== undefined`,
        replace: `keys.meters !== undefined`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-branches',
    mistake: 'A transaction that was refused for the branch not taken below level 6 is applied',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `this.#featureLevel >= OldLevel.EtcdRules && (isFirst || this.operation.etcdRules)`,
        replace: `isFirst || this.operation.etcdRules`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-large-deletes',
    mistake: 'A delete of 21,000 keys that was refused below level 5 is applied',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `return this.#featureLevel >= OldLevel.LargeDeletions`,
        replace: `return this.#featureLevel >= 0 * OldLevel.LargeDeletions`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-large-leases',
    mistake: 'Keys that were too many for their lease below level 6 are put',
    edits: [
      {
        file: 'src/kv/writes.ts',
        find: `featureLevel >= OldLevel.EtcdRules)`,
        replace: `featureLevel >= 0 * OldLevel.EtcdRules)`,
      },
    ],
    caughtBy: RECORDED,
  },
  // The state, and so its hash, differs from that of a node that applied the entry back then.
  {
    name: 'old-rule-write-checksums',
    mistake: 'A session keeps the checksums of writes from below level 15',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `featureLevel >= OldLevel.WriteChecksums ? operationChecksum(operation) : undefined`,
        replace: `featureLevel >= 0 * OldLevel.WriteChecksums ? operationChecksum(operation) : undefined`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-archive-events',
    mistake: 'Changes to leases and users from below level 7 are kept for the archive',
    edits: [
      {
        file: 'src/kv/event-log.ts',
        find: `this.latest !== undefined && featureLevel >= OldLevel.Identity`,
        replace: `this.latest !== undefined && featureLevel >= 0 * OldLevel.Identity`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-renewals',
    mistake: 'A renewal of long leases from below level 7 is recorded',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `if (this.#featureLevel >= OldLevel.Identity) this.#stampLeases(expiry)`,
        replace: `this.#stampLeases(expiry)`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-replayed-times',
    mistake: 'The times of changes that were replayed below level 16 are recorded',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `(change.type === 'replay' || change.type === 'copy') && this.#featureLevel >= OldLevel.Times`,
        replace: `change.type === 'replay' || change.type === 'copy'`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-older-events',
    mistake: 'A rise from below level 7 does not note that the archive may lack events',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `    if (this.#featureLevel < OldLevel.Identity && level >= OldLevel.Identity) this.events.begin()\n`,
        replace: ``,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-old-tokens',
    mistake: 'A rise from below level 14 does not note that there are tokens of the old kind',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `this.#featureLevel < OldLevel.SignedTokens && level >= OldLevel.SignedTokens`,
        replace: `false`,
      },
    ],
    caughtBy: RECORDED,
  },
  {
    name: 'old-rule-time-of-day',
    mistake: 'The time of day in a timestamp from below level 16 is recorded',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `timeOfDayMs !== undefined && this.#featureLevel >= OldLevel.Times`,
        replace: `timeOfDayMs !== undefined`,
      },
    ],
    caughtBy: RECORDED,
  },
]
