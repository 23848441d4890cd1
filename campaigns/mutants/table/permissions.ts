import { tests, type Mutant } from '../mutant.ts'

/** Access control bugs. */
export const PERMISSIONS: readonly Mutant[] = [
  {
    name: 'other-way-unchecked',
    mistake: 'A transaction needs no permissions for its else branch',
    edits: [
      {
        file: 'src/wire/commands/transaction.ts',
        find: `      for (const inner of step.otherwise) visitStep(inner, visitor, etcdRules)\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('api/balsa/access-control.slow'),
  },
  {
    name: 'sessions-of-others',
    mistake: 'Any user who knows a session’s id can get its responses',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `    return this.user === '' || user === undefined || user === this.user\n`,
        replace: `    return this.user === '' || user === undefined || user !== ''\n`,
      },
    ],
    caughtBy: tests('kv/access-control'),
  },
  {
    name: 'recovery-without-rights',
    mistake: 'A new leader recovers fast writes from users who lack permission to write the keys',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `      if (this.refusalOf(command) !== undefined) continue\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('kv/access-control'),
  },
  {
    name: 'quota-blocks-shrinking',
    mistake: 'A prefix that is over its quota cannot be reduced by overwriting keys',
    edits: [{ file: 'src/kv/quota-guard.ts', find: `after > before`, replace: `before >= 0` }],
    caughtBy: tests('kv/quotas'),
  },
  {
    name: 'quota-rejection-forgotten',
    mistake: 'A copy of a put that a quota rejected is applied once there is room',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `outcome.reason === 'QUOTA_EXCEEDED' &&`,
        replace: `outcome.reason === 'RATE_LIMITED' &&`,
      },
    ],
    caughtBy: tests('kv/quotas'),
  },
]
