import { type Command, InvalidArgumentError } from 'commander'
import { BalsaError, PermissionDeniedError } from '../../../common/errors.ts'
import { type Invocation, print } from '../../context.ts'
import { escapeLastField } from '../../output/escape.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import {
  addNotationOptions,
  display,
  jsonKey,
  type Notation,
  type NotationFlags,
  notationOf,
  formatTimeLeft,
} from '../../input/values.ts'
import { type Call, printExitReason, printResult, withClient } from '../../with-client.ts'

const ID_HELP =
  'lease id from `balsa lease ls` or `balsa get --long`; ids from lock keys and etcdctl are hexadecimal and need a 0x prefix'

/** Maximum number of keys that `revoke` prints. With `--json`, it lists them all. */
const MAX_NAMED_KEYS = 20

/** A lease id from the command line, converted to decimal. */
interface LeaseId {
  readonly id: string
  /** The id that the same digits would mean in hexadecimal, if it differs. */
  readonly hexId: string | undefined
}

/**
 * `balsa lease ls | show ID | revoke ID`: manages the leases of all clients. Exits with 1 if the lease does not
 * exist.
 */
export function addLease(program: Command, invocation: Invocation): void {
  const lease = program.command('lease').description('list, inspect or revoke leases')
  lease
    .command('ls')
    .alias('list')
    .description('list all leases and their remaining time, soonest to expire first')
    .action((_: object, command: Command) => withClient(command, invocation, list))
  addNotationOptions(lease.command('show'))
    .description('show the remaining time and the keys of a lease')
    .argument('<id>', ID_HELP, parseId)
    .action((id: LeaseId, flags: NotationFlags, command: Command) =>
      withClient(command, invocation, (call) => show(call, id, notationOf(flags))),
    )
  lease
    .command('revoke')
    .description('revoke a lease and delete its keys')
    .argument('<id>', ID_HELP, parseId)
    .action((id: LeaseId, _: object, command: Command) =>
      withClient(command, invocation, (call) => revoke(call, id)),
    )
}

async function list({ client, options, invocation }: Call): Promise<number> {
  const leases = await client.leases({ timeoutMs: options.timeoutMs })
  leases.sort((a, b) => a.leftMs - b.leftMs)
  const lines = options.json
    ? [JSON.stringify({ leases })]
    : leases.map((lease) => `${lease.id}\t${formatTimeLeft(lease)}`)
  await print(invocation.context.stdout, lines.map((line) => `${line}\n`).join(''))
  return ExitCode.Ok
}

async function show(call: Call, leaseId: LeaseId, notation: Notation): Promise<number> {
  const { id } = leaseId
  const [lease] = await call.client.leases({ ids: [id], keys: true, timeoutMs: call.options.timeoutMs })
  if (lease === undefined) return reportNotFound(call, leaseId, { lease: null })
  const { keys = [] } = lease
  const lines = [
    `lease ${id}, ${formatTimeLeft(lease)}, ${keys.length} ${keys.length === 1 ? 'key' : 'keys'}`,
    ...keys.map((key) => escapeLastField(display(key, notation), call.invocation.context.stdout)),
  ]
  const result = { lease: { ...lease, keys: keys.map((key) => jsonKey(key, notation)) } }
  await print(
    call.invocation.context.stdout,
    `${call.options.json ? JSON.stringify(result) : lines.join('\n')}\n`,
  )
  return ExitCode.Ok
}

async function revoke(call: Call, leaseId: LeaseId): Promise<number> {
  const { id, hexId } = leaseId
  // The revoke response does not list the keys.
  const [keys, hexKeys] = await Promise.all([
    keysOf(call, id),
    hexId === undefined ? [] : keysOf(call, hexId),
  ])
  // Leases granted before ids became sparse have small ids, so both interpretations can name a lease.
  const lock = hexKeys?.map((key) => display(key, 'utf8')).find((key) => key.endsWith(`/${id}`))
  if (lock !== undefined) {
    throw new UsageError(
      `${id} is ambiguous: use 0x${id} for the lease of the lock key ${lock}, or 0x${BigInt(id).toString(16)} for lease ${id}`,
    )
  }
  const result = await call.client.revokeLease(id, callOptions(call.options))
  if (!result.revoked) return reportNotFound(call, leaseId, result)
  const output = { ...result, keys: keys?.map((key) => jsonKey(key, 'utf8')) ?? null }
  await printResult(call, output, `revoked (revision ${result.revision})`)
  await printExitReason(call, deletionNote(keys))
  return ExitCode.Ok
}

/** Returns undefined if the keys cannot be listed: revoking requires only write permission on them. */
async function keysOf({ client, options }: Call, id: string): Promise<readonly Uint8Array[] | undefined> {
  try {
    const { timeoutMs, signal } = options
    const [lease] = await client.leases({ ids: [id], keys: true, timeoutMs, signal })
    return lease?.keys ?? []
  } catch (error) {
    if (
      error instanceof PermissionDeniedError ||
      (error instanceof BalsaError && error.code === 'INVALID_ARGUMENT')
    )
      return undefined
    throw error
  }
}

function deletionNote(keys: readonly Uint8Array[] | undefined): string {
  if (keys === undefined) return 'deleted the keys of the lease, which could not be listed'
  if (keys.length === 0) return 'the lease had no keys'
  const names = keys.slice(0, MAX_NAMED_KEYS).map((key) => display(key, 'utf8'))
  const more = keys.length > names.length ? ` and ${keys.length - names.length} more` : ''
  return `deleted ${keys.length} ${keys.length === 1 ? 'key' : 'keys'}: ${names.join(', ')}${more}`
}

async function reportNotFound(call: Call, { id, hexId }: LeaseId, result: object): Promise<number> {
  if (call.options.json) await printResult(call, result, '')
  const hint = hexId === undefined ? '' : `. If the id is from a lock key or etcdctl, use 0x${id}`
  await printExitReason(call, `lease ${id} not found: it has expired, was revoked or never existed${hint}`)
  return ExitCode.NotFound
}

function parseId(text: string): LeaseId {
  const id = /^(?:\d+|0x[\da-f]+)$/i.test(text) ? decimalId(text) : undefined
  if (id !== undefined) {
    const hexId = /^\d+$/.test(text) ? decimalId(`0x${text}`) : undefined
    return { id, hexId: hexId === id ? undefined : hexId }
  }
  const hex = /(?:^|\/)([\da-f]+)$/i.exec(text)?.[1]
  if (hex !== undefined && decimalId(`0x${hex}`) !== undefined)
    throw new InvalidArgumentError(`Lock keys and etcdctl show ids in hexadecimal: use 0x${hex}.`)
  throw new InvalidArgumentError(`Expected a ${ID_HELP}.`)
}

function decimalId(literal: string): string | undefined {
  const id = BigInt(literal)
  return id > 0n && id < 2n ** 63n ? `${id}` : undefined
}
