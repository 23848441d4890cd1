// The commands, calls and console pages that are measured at each age. Their results do not change the live data.
import type { BalsaClient } from '../../src/index.ts'
import type { Api, RequestOf } from '../../src/console/api.ts'
import type { Growth } from './growth.ts'
import { HOT_KEY, TTL_MS } from './life.ts'

/** In a command, `$OLDEST` is the oldest revision, `$RECENT` one of the last hundred, and `$OUT` a new path. */
export const COMMANDS: Readonly<Record<Growth, readonly string[]>> = {
  constant: [
    `get ${HOT_KEY} --long`,
    'put config/0 value',
    'incr visits',
    'ls',
    'count queue/',
    'export config/ -',
    'copy config/ copy/ --overwrite',
    `history ${HOT_KEY} --limit 10 --long`,
    'changes --from-revision $RECENT',
    'lock report -- true',
    'lock ls',
    'elect leader --value a -- true',
    'once $OUT --remember 1d -- true',
    'job ls',
    'lease ls',
    'status --disk',
    'health',
    'top --once',
    'clients',
    'members',
    'quota ls',
    'user',
    'auth keys',
    'archive status',
  ],
  history: [
    `history ${HOT_KEY}`,
    'changes config/ --from-revision $OLDEST',
    'du',
    'backup $OUT',
    'archive log config/',
    'archive get config/',
    'archive verify',
  ],
}

/** Calls of the library whose cost must be constant. `oldest` is the oldest readable revision. */
export const CALLS: Readonly<Record<string, (client: BalsaClient, oldest: number) => Promise<unknown>>> = {
  'a get at the oldest revision': (client, revision) => client.get(HOT_KEY, { revision }),
  'a list at the oldest revision': (client, revision) =>
    client.scan({ prefix: 'leader/' }, { revision }).toArray(),
  'the head of the queue': (client) => client.scan({ prefix: 'queue/' }, { limit: 1 }).toArray(),
  'a deletion of the queue': (client) => client.deleteRange({ prefix: 'queue/' }),
  'a put with a TTL': (client) => client.put('session/probe', 'user', { ttlMs: TTL_MS }),
  'a lock': (client) => client.lock('orders/1', () => {}),
  'a mirror': async (client) => (await client.mirror({ prefix: 'queue/' })).close(),
  'the revision at a time': (client) => client.revisionAt(new Date(Date.now() - 5000)),
}

export type Page = { [Name in keyof Api]: readonly [Name, RequestOf<Name>, Growth] }[keyof Api]

/** The first requests of the console's pages. The hot key has changed at `oldest`. */
export function pagesAt(oldest: number, newest: number): Page[] {
  return [
    // Without a limit, it returns more activity the longer the node has been up, for its first minutes.
    ['cluster', { sinceMs: 1000 }, 'constant'],
    ['raft', {}, 'constant'],
    ['listKeys', { prefix: '', from: '' }, 'constant'],
    ['searchKeys', { prefix: '', from: '', part: 'beat' }, 'constant'],
    ['measureKeys', { prefix: '' }, 'history'],
    ['changePeriod', { sinceMs: 60_000 }, 'constant'],
    ['changedKeys', { prefix: 'config/', from: oldest + 1, skip: 0, until: newest }, 'history'],
    ['readKey', { key: HOT_KEY, seen: 0 }, 'constant'],
    ['keyHistory', { key: HOT_KEY, until: oldest + 500 }, 'constant'],
    ['keyChange', { key: HOT_KEY, revision: oldest }, 'constant'],
    ['clients', { filter: '', sort: 'load', reverse: false, limit: 100 }, 'constant'],
    ['locks', { prefix: '', afterLock: '', afterLease: '', expiringKeys: true }, 'constant'],
    ['jobs', { prefix: '', from: '' }, 'constant'],
  ]
}
