import { tests, type Mutant } from '../mutant.ts'

/** Mistakes in the rights of users. */
export const RIGHTS: readonly Mutant[] = [
  {
    name: 'other-way-unchecked',
    mistake: 'A transaction needs no rights for the steps that are done if its conditions do not hold',
    edits: [
      {
        file: 'src/kv/rights.ts',
        find: `  for (const step of [...then, ...otherwise]) add(step)\n`,
        replace: `  for (const step of otherwise.length > 0 ? then : [...then]) add(step)\n`,
      },
    ],
    caughtBy: tests('services/rights'),
  },
  {
    name: 'sessions-of-others',
    mistake: 'A user who knows the number of a session gets its answers',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `    return this.user === '' || user === undefined || user === this.user\n`,
        replace: `    return this.user === '' || user === undefined || user !== ''\n`,
      },
    ],
    caughtBy: tests('kv/rights'),
  },
  {
    name: 'recovery-without-rights',
    mistake: 'A new leader brings back fast writes of users who may not write the keys',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `      if (this.refusalOf(command) !== undefined) continue\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('kv/rights'),
  },
]
