import { isOwnPassword } from '../kv/access/permissions.ts'
import type { Codec } from '../wire/encoding/codec.ts'
import { refusal, refusalFor } from '../wire/errors/error-detail.ts'
import { encodedRead, futureRevision, type ReadResponse, type ReadRequest } from '../wire/keys/reads.ts'
import { accessTable } from '../wire/access/access-control.ts'
import { isLimitAction } from '../wire/access/limits.ts'
import { kvMethods } from '../wire/services.ts'
import type { Command, CommandResult, KeyEntry, Operation, SessionChange } from '../wire/types.ts'
import * as leases from '../wire/unary/leases.ts'
import * as reads from '../wire/unary/reads.ts'
import * as sessions from '../wire/unary/sessions.ts'
import type { MethodName } from './request-meter.ts'
import type { Method } from './request.ts'
import { concernsTokens, loggedTokenChange } from './tokens/changes.ts'
import { type AnyCommand, byMethod, definitionOf } from '../wire/commands/table.ts'

type Write = Omit<Method<Command, CommandResult>, 'path'>
type Read = Omit<Method<ReadRequest, ReadResponse>, 'path'>
type Response = Codec<Partial<CommandResult>, CommandResult>

/** Defaults for the result fields that a response may omit. */
const RESULT_DEFAULTS: CommandResult = Object.freeze({
  revision: 0,
  succeeded: true,
  current: undefined,
  session: 0,
})

function resultOf({ encode, decode }: Response): Codec<CommandResult> {
  return { encode, decode: (bytes) => ({ ...RESULT_DEFAULTS, ...decode(bytes) }) }
}

function write({ request, response }: AnyCommand): Write {
  return {
    kind: 'command',
    class: 'write',
    request,
    response: resultOf(response),
    execute: (pending, { store }) => store.write(pending.body, pending, pending.bytes),
  }
}

function sessionChange<Type extends SessionChange['type'], Fields>(
  type: Type,
  request: Codec<Fields>,
  response: Response,
): Omit<Method<Fields & { readonly type: Type }, CommandResult>, 'path'> {
  return {
    kind: 'session',
    class: 'write',
    request: { encode: request.encode, decode: (bytes) => ({ type, ...request.decode(bytes) }) },
    response: resultOf(response),
    execute: (pending, { store }) => store.changeSession(pending.body as unknown as SessionChange, pending),
  }
}

function read(request: Codec<ReadRequest>, response: Codec<ReadResponse>): Read {
  return {
    kind: 'read',
    class: 'read',
    request,
    response,
    execute: (pending, { store }) => store.read(pending),
  }
}

const WRITES = byMethod(write)

const LATEST = { keys: [], consistency: 'linearizable', revision: 0 } as const
const NO_ENTRIES = { revision: 0, entries: [] } as const
const NO_REST = { more: false, count: 0 } as const

/** Creates a method that queries leases and optionally renews them. */
function leaseRead(renew: boolean): Read {
  const { leasesRequest, leasesResponse } = leases
  return read(
    {
      encode: (body) => leasesRequest.encode(body.leases!),
      decode: (bytes) => ({ ...LATEST, leases: { ...leasesRequest.decode(bytes), renew } }),
    },
    {
      encode: ({ rest }) => leasesResponse.encode({ leases: rest?.leases, more: rest?.more }),
      decode: (bytes) => {
        const page = leasesResponse.decode(bytes)
        return { ...NO_ENTRIES, rest: { ...NO_REST, ...page, more: page.more === true } }
      },
    },
  )
}

/**
 * The unary methods of `balsa.v1.Kv` that use the store, by name. Requests are decoded into the store's input types,
 * and responses are encoded from its results.
 */
export const KV_METHODS = withPaths({
  Get: read(
    {
      encode: ({ keys: [key], consistency, revision }) =>
        reads.getRequest.encode({ key: key!, consistency, revision }),
      decode(bytes) {
        const { key, consistency, revision } = reads.getRequest.decode(bytes)
        return { keys: [key], consistency, revision }
      },
    },
    {
      encode({ revision, entries }) {
        const entry = (entries as readonly (KeyEntry | undefined)[])[0]
        return reads.getResponse.encode({ revision, entry })
      },
      decode(bytes) {
        const { revision, entry } = reads.getResponse.decode(bytes)
        return { revision, entries: [entry] }
      },
    },
  ),
  GetMany: { ...read(reads.getManyRequest, reads.getManyResponse), mayBeLarge: true },
  Range: { ...read(reads.rangeRequest, { ...reads.rangeResponse, decode: encodedRead }), mayBeLarge: true },
  Times: read(reads.timesRequest, reads.getManyResponse),
  ...WRITES,
  Compact: {
    ...WRITES.Compact,
    errorOf({ revision, succeeded }: CommandResult, { operation }: Command) {
      if (succeeded || operation.type !== 'compact') return undefined
      return refusalFor('FUTURE_REVISION', futureRevision(operation.revision, revision))
    },
  },
  KeepLeaseAlive: { ...leaseRead(true), class: 'probe' } satisfies Read,
  LeaseTimeToLive: leaseRead(false),
  ChangeRights: {
    ...WRITES.ChangeRights,
    execute(request, { callers, replica, store }) {
      const { body, bytes, caller, user } = request
      // A forwarded write no longer shows whether its caller was on a node's machine, which SetLimit checks.
      if (body.operation.type === 'rights' && isLimitAction(body.operation.action))
        return request.fail(
          refusal('PERMISSION_DENIED', 'use Cluster.SetLimit to change quotas and rate limits'),
        )
      if (body.operation.type === 'rights' && concernsTokens(body.operation)) {
        const change = loggedTokenChange(body.operation, request, replica)
        if ('code' in change) return request.fail(change)
        return store.write({ ...body, operation: { type: 'rights', ...change } }, request)
      }
      // Otherwise a stolen token could be turned into permanent access.
      if (!isOwnPassword(body.operation, user) || !callers.hasToken(caller))
        return store.write(body, request, bytes)
      request.fail(
        refusal(
          'PERMISSION_DENIED',
          'cannot change your password with a token: log in with your current password',
        ),
      )
    },
  } satisfies Write,
  Rights: read(
    { encode: () => Buffer.alloc(0), decode: () => ({ ...LATEST, rights: true }) },
    {
      encode: ({ rest }) => accessTable.encode(rest!.rights!),
      decode: (bytes) => ({ ...NO_ENTRIES, rest: { ...NO_REST, rights: accessTable.decode(bytes) } }),
    },
  ),
  OpenSession: sessionChange('open', sessions.openSessionRequest, sessions.openSessionResponse),
  CloseSession: sessionChange('close', sessions.closeSessionRequest, sessions.closeSessionResponse),
} satisfies Readonly<Record<MethodName, unknown>>)

function withPaths<Methods extends Partial<Record<keyof typeof kvMethods, object>>>(
  methods: Methods,
): { readonly [Name in keyof Methods]: Methods[Name] & { readonly path: string } } {
  const named = Object.entries(methods).map(([name, method]) => [
    name,
    { ...method, name, path: kvMethods[name as keyof typeof kvMethods].path },
  ])
  return Object.freeze(Object.fromEntries(named)) as ReturnType<typeof withPaths<Methods>>
}

export function methodOfWrite(operation: Operation): Method<Command, CommandResult> {
  return operation.type === 'put' ? KV_METHODS.Put : KV_METHODS[definitionOf(operation).method]
}

export function methodOfRead({
  keys,
  range,
  leases,
  rights,
  times,
}: ReadRequest): Method<ReadRequest, ReadResponse> {
  if (times !== undefined) return KV_METHODS.Times
  if (rights) return KV_METHODS.Rights
  if (leases !== undefined) return leases.renew ? KV_METHODS.KeepLeaseAlive : KV_METHODS.LeaseTimeToLive
  return range !== undefined ? KV_METHODS.Range : keys.length === 1 ? KV_METHODS.Get : KV_METHODS.GetMany
}
