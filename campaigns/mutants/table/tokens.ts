import { type Edit, type Mutant, swarm } from '../mutant.ts'

/** In these runs, followers are delayed on purpose. */
const WITH_LAGGING_NODES = swarm('access-control', 'no leases', 'no semaphores')

function mutant(name: string, mistake: string, edit: Edit, caughtBy = swarm('access-control')): Mutant {
  return { name: `tokens-${name}`, mistake, edits: [edit], caughtBy }
}

/** Bugs in the rotation and revocation of tokens. */
export const TOKENS: readonly Mutant[] = [
  mutant(
    'cached-despite-revocation',
    'A token that a node has verified is never checked against later revocations',
    {
      file: 'src/requests/tokens/verifier.ts',
      find: `if (accessControl !== this.#accessControl) this.#version++`,
      replace: `if (this.#accessControl === undefined) this.#version++`,
    },
  ),
  mutant('stream-not-rechecked', 'An open watch does not notice that its token was revoked', {
    file: 'src/requests/call-guard.ts',
    find: `isDue || replica.accessControl !== this.#checkedAgainst`,
    replace: `isDue || replica.accessControl.enabled !== this.#checkedAgainst?.enabled`,
  }),
  mutant('keys-not-refetched', 'A signature that matches none of an issuer’s keys causes no fetch', {
    file: 'src/requests/issuers/external-tokens.ts',
    find: `if (keys === source.keys) {`,
    replace: `if (keys === undefined) {`,
  }),
  {
    name: 'tokens-keys-lost-at-restart',
    mistake:
      'A node that starts during an issuer’s outage uses neither its saved keys nor those of its peers',
    edits: [
      { file: 'src/requests/issuers/key-ring.ts', find: `new Map(deps.file?.sets)`, replace: `new Map()` },
      {
        file: 'src/requests/issuers/issuer-keys.ts',
        find: `(this.latest?.fetchedAtMs ?? -1)`,
        replace: `(this.latest?.fetchedAtMs ?? Infinity)`,
      },
    ],
    caughtBy: swarm('access-control'),
  },
  mutant('kept-after-refusal', 'A client whose token is refused does not ask its source for another', {
    file: 'src/client/access/token-renewal.ts',
    find: `      this.#renewal = this.#renew(delayMs)\n`,
    replace: ``,
  }),
  mutant(
    'refused-by-lagging-node',
    'A node refuses a token whose key or password it has not applied yet',
    {
      file: 'src/requests/tokens/verifier.ts',
      find: `result === INVALID_TOKEN && this.#isBehind(parsed) ? BEHIND : result`,
      replace: `result`,
    },
    WITH_LAGGING_NODES,
  ),
  mutant(
    'accepted-by-new-leader',
    'A new leader authenticates writes before it has applied earlier revocations',
    {
      file: 'src/requests/takeover-queue.ts',
      find: `replica.machine.applied.term !== term`,
      replace: `replica.machine.applied.term > term`,
    },
    WITH_LAGGING_NODES,
  ),
]
