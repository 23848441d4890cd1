import { isUtf8 } from 'node:buffer'
import type { Command } from 'commander'
import type { ReadOptions } from '../../client/calls/arguments.ts'
import type { RolePermission } from '../../client/access/access-control.ts'
import { jobIdOf } from '../../client/jobs/admin.ts'
import type { Range } from '../../client/keys/scan.ts'
import { PermissionDeniedError } from '../../common/errors.ts'
import type { CliClient, CliContext } from '../context.ts'
import { globalOptions } from '../global-options.ts'

/** Default timeout for fetching keys, in milliseconds. The prompt is blocked in the meantime. */
const DEFAULT_TIMEOUT_MS = 500
const MAX_KEYS = 500

/** Lists the keys with a prefix, each truncated after the next `/`. Uses the cluster and user from the command line. */
export async function keysFor(
  prefix: string,
  words: readonly string[],
  program: Command,
  context: CliContext,
): Promise<string[]> {
  if (words.includes('--hex') || words.includes('--base64')) return []
  program.parseOptions([...words])
  const {
    endpoints,
    tls,
    login,
    isTimeoutGiven,
    timeoutMs: explicitTimeoutMs,
  } = globalOptions(program, context.env)
  const timeoutMs = isTimeoutGiven ? explicitTimeoutMs : DEFAULT_TIMEOUT_MS
  const client = context.shellClient ?? (await context.connect({ endpoints, timeoutMs, tls, login }))
  try {
    // A stale read needs no leader.
    const options = { timeoutMs, consistency: 'stale' } as const
    const keys = await childrenOf(prefix, client, options).catch((error: unknown) => {
      if (error instanceof PermissionDeniedError) return readableChildrenOf(prefix, client, options)
      throw error
    })
    const names = new Set(keys.filter((key) => isUtf8(key)).map((key) => Buffer.from(key).toString()))
    return [...names]
  } finally {
    if (client !== context.shellClient) await client.close()
  }
}

/** Reduces a result of `keysFor` to the ids of jobs, and the directories that may contain others. */
export function jobsAmong(keys: readonly string[]): string[] {
  const ids = new Set(keys.flatMap((key) => jobIdOf(key) ?? []))
  return [...ids, ...keys.filter((key) => key.endsWith('/') && !ids.has(key.slice(0, -1)))]
}

async function childrenOf(prefix: string, client: CliClient, options: ReadOptions): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = []
  for await (const { key } of client.list(prefix, { ...options, limit: MAX_KEYS })) keys.push(key)
  return withLastKey(keys, { prefix }, client, options)
}

/** For a user who cannot read the whole prefix: lists each range that their roles grant. */
async function readableChildrenOf(
  prefix: string,
  client: CliClient,
  options: ReadOptions,
): Promise<Uint8Array[]> {
  const start = Buffer.from(prefix)
  const { roles } = await client.accessControl({ own: true, timeoutMs: options.timeoutMs })
  const ranges = roles
    .flatMap(({ permissions }) => permissions.filter(({ read }) => read))
    .flatMap((granted) => overlapOf(granted, start) ?? [])
  const found = await Promise.all(
    ranges.map(async (range) => {
      const keys = await Array.fromAsync(client.keys(range, { ...options, limit: MAX_KEYS }))
      return withLastKey(keys, range, client, options)
    }),
  )
  const truncateToChild = (key: Uint8Array) =>
    key.subarray(0, Buffer.from(key).indexOf('/', start.length) + 1 || key.length)
  return found
    .flat()
    .map(truncateToChild)
    .sort((a, b) => Buffer.compare(a, b))
}

/**
 * A shell inserts the common prefix of all candidates. Adding the last key keeps that prefix correct for the keys
 * beyond the limit, too.
 */
async function withLastKey(
  keys: Uint8Array[],
  range: Range,
  client: CliClient,
  options: ReadOptions,
): Promise<Uint8Array[]> {
  if (keys.length === MAX_KEYS)
    for await (const key of client.keys(range, { ...options, limit: 1, reverse: true })) keys.push(key)
  return keys
}

/** The part of a granted range whose keys start with the prefix, if any. */
function overlapOf(granted: RolePermission, prefix: Uint8Array): Range | undefined {
  // This byte never occurs in UTF-8.
  const end = Buffer.concat([prefix, Buffer.of(0xff)])
  const from = Buffer.compare(granted.from, prefix) > 0 ? granted.from : prefix
  const to = granted.to !== undefined && Buffer.compare(granted.to, end) < 0 ? granted.to : end
  return Buffer.compare(from, to) < 0 ? { from, to } : undefined
}
