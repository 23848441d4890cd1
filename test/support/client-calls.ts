import type { BalsaClient, CallOptions } from '../../src/index.ts'
import { DAY_MS } from '../../src/common/units.ts'

type Method = Exclude<
  keyof BalsaClient,
  keyof NodeJS.EventEmitter | symbol | 'connected' | 'failFastSignal' | 'namespace' | 'close'
>

type Call = (client: BalsaClient, options: CallOptions) => Promise<unknown>

const ALL = { prefix: '' }
const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next()

/** The type checker finds a method that is missing here. */
export const CALLS: Record<Exclude<Method, keyof typeof ENDLESS_CALLS>, Call> = {
  connect: (client, options) => client.connect(options),
  put: (client, options) => client.put('a', '', options),
  putMany: (client, options) => client.putMany([['a', '']], options),
  delete: (client, options) => client.delete('a', options),
  cas: (client, options) => client.cas('a', { absent: true }, '', options),
  transaction: (client, options) => client.transaction({}, options),
  deleteInBatches: (client, options) => client.deleteInBatches({ prefix: 'k' }, options),
  deleteRange: (client, options) => client.deleteRange(ALL, options),
  update: (client, options) => client.update('a', () => '', options),
  updateMany: (client, options) => client.updateMany(['a'], () => [''], options),
  increment: (client, options) => client.increment('a', 1, options),
  keyTexts: (client, options) => first(client.keyTexts(ALL, options)),
  runOnce: (client, options) => client.runOnce('a', () => {}, { rememberMs: DAY_MS, ...options }),
  jobs: (client, options) => first(client.jobs('', options)),
  forgetJob: (client, options) => client.forgetJob('a', options),
  touch: (client, options) => client.touch('a', options),
  compact: (client, options) => client.compact(1, options),
  get: (client, options) => client.get('a', options),
  getMany: (client, options) => client.getMany(['a'], options),
  read: (client, options) => client.read(['a'], options),
  scan: (client, options) => first(client.scan(ALL, options)),
  keys: (client, options) => first(client.keys(ALL, options)),
  list: (client, options) => first(client.list('', options)),
  history: (client, options) => first(client.history('a', options)),
  timesOf: (client, options) => client.timesOf([2], options),
  revisionAt: (client, options) => client.revisionAt(new Date(), options),
  count: (client, options) => client.count(ALL, options),
  changes: (client, options) => first(client.changes(ALL, { ...options, fromRevision: 1 })),
  mirror: (client, options) => client.mirror(ALL, { ...options, wait: true }),
  lease: (client, options) => client.lease({ ...options, ttlMs: 10_000 }),
  lock: (client, options) => client.lock('a', options),
  elect: (client, options) => client.elect('a', options),
  leaderOf: (client, options) => client.leaderOf('a', options),
  status: (client, options) => client.status(options),
  leases: (client, options) => client.leases(options),
  revokeLease: (client, options) => client.revokeLease('1', options),
  members: (client, options) => client.members(options),
  changeMembers: (client, options) => client.changeMembers([], options),
  changeAccessControl: (client, options) => client.changeAccessControl({ action: 'disable' }, options),
  accessControl: (client, options) => client.accessControl(options),
  withdrawTokenKey: (client, options) => client.withdrawTokenKey('a', options),
  revokeToken: (client, options) => client.revokeToken('a.1.b', options),
  issueToken: (client, options) => client.issueToken(options),
  transferLeader: (client, options) => client.transferLeader(undefined, options),
}

/** An abort ends these without an error. For a watch, `timeoutMs` means something else, and `lead` has none. */
export const ENDLESS_CALLS: Record<'watch' | 'watchLeader' | 'lead', Call> = {
  watch: (client, options) => first(client.watch(ALL, options)),
  watchLeader: (client, options) => first(client.watchLeader('a', options)),
  lead: (client, options) => client.lead('a', () => {}, options),
}
