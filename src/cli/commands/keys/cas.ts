import { type Command, Option } from 'commander'
import type { CasResult, Entry } from '../../../client/calls/results.ts'
import type { If, Operation, TransactionBody } from '../../../client/keys/transaction.ts'
import { InvalidArgumentError } from '../../../common/errors.ts'
import type { CliContext, Invocation } from '../../context.ts'
import { durationOption, MAX_TTL_DAYS, parseRevision } from '../../input/option-values.ts'
import { OperandOption, TextArgument } from '../../command-line.ts'
import { ExitCode, messageOf, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import {
  addNotationOptions,
  decode,
  decodeValues,
  display,
  jsonEntry,
  type Notation,
  type NotationFlags,
  notationOf,
} from '../../input/values.ts'
import { warn } from '../../mistakes.ts'
import { type Call, printExitReason, printResult, withClient } from '../../with-client.ts'
import { type KeepTtlFlag, latest, untilUncontended } from './lifetimes.ts'

type Condition = { readonly absent: true } | { readonly modRevision: number } | { readonly value: Uint8Array }

interface Swap {
  readonly key: Uint8Array
  readonly condition: Condition
  readonly value: Uint8Array
}

interface CasOptions extends NotationFlags, KeepTtlFlag {
  readonly ifRevision?: number
  readonly absent?: boolean
  readonly ttl?: number
}

/** `balsa cas K OLD NEW`, `cas K --if-revision R NEW`, `cas K --absent NEW`: exits with 1 if the condition fails. */
export function addCas(program: Command, invocation: Invocation): void {
  const command = program
    .command('cas')
    .description('compare and swap: set a key only if a condition holds; exits with 1 if it does not')
    .usage('[options] <key> (<old> <new> | --if-revision <revision> <new> | --absent <new>)')
    .addArgument(new TextArgument('<key>', 'key to set'))
    .argument('<values...>', 'the expected value, then the new value; "-" reads from standard input')
    .addOption(
      new OperandOption(
        '--if-revision <revision>',
        'set the key only if it was last modified at this revision',
      ).argParser(parseRevision),
    )
    .addOption(new OperandOption('--absent', 'set the key only if it does not exist').conflicts('ifRevision'))
    .addOption(
      durationOption(
        '--ttl <duration>',
        'delete the key after this duration, such as 30s, unless it is overwritten',
        MAX_TTL_DAYS,
      ),
    )
    .addOption(
      new Option('--keep-ttl', 'the key keeps its TTL or lease, instead of becoming permanent').conflicts(
        'ttl',
      ),
    )
  addNotationOptions(command).action(async (keyArg: string, valueArgs: string[], flags: CasOptions) => {
    const notation = notationOf(flags)
    const key = decode(keyArg, notation)
    const { condition, newValue } = await parseOperands(valueArgs, flags, notation, invocation.context)
    await withClient(command, invocation, async (call) => {
      const { succeeded, revision, current, previous } = await swap(
        { key, condition, value: newValue },
        flags,
        call,
      )
      if (succeeded) {
        if (previous?.lease !== undefined)
          await warn(
            invocation.context,
            'the key no longer expires. With --keep-ttl, a key keeps its TTL or lease',
          )
        await printResult(call, { succeeded, revision }, `OK (revision ${revision})`)
        return ExitCode.Ok
      }
      if (call.options.json) {
        await printResult(call, { succeeded, revision, current: jsonEntry(current, notation) }, '')
      }
      await printExitReason(call, `not changed: ${describe(current, notation)}`)
      return ExitCode.NotFound
    })
  })
}

/** The result has `previous`, without its value, only if the key may have lost a lease. */
async function swap(request: Swap, { keepTtl, ttl: ttlMs }: CasOptions, call: Call): Promise<CasResult> {
  const { key, condition, value } = request
  const options = { ...callOptions(call.options), ...(ttlMs !== undefined && { ttlMs }) }
  if (ttlMs !== undefined || 'absent' in condition) return call.client.cas(key, condition, value, options)
  if (keepTtl) return swapKeepingLease(request, call)
  try {
    return await compare(request, [{ put: key, value }], call)
  } catch (error) {
    // A transaction is larger than a cas, and the size of its response is limited.
    if (!(error instanceof InvalidArgumentError) || error.outcomeUnknown) throw error
    const result = await call.client.cas(key, condition, value, options)
    if (result.succeeded)
      call.warnAtEnd?.(`could not check whether the key had a TTL or lease: ${messageOf(error)}`)
    return result
  }
}

function swapKeepingLease(request: Swap, call: Call): Promise<CasResult> {
  return untilUncontended<CasResult>(call, async () => {
    const compared = await compare(request, [], call).catch((error: unknown) => {
      if (!(error instanceof InvalidArgumentError)) throw error
      return compareHere(request, call)
    })
    if (!compared.succeeded) return compared
    // The same value may be written again with another lease.
    const { modRevision, lease } = compared.previous!
    const options = { ...callOptions(call.options), leaseId: lease }
    const result = await call.client.cas(request.key, { modRevision }, request.value, options)
    return result.succeeded ? result : undefined
  })
}

/**
 * Runs operations if the condition holds, and learns the key's lease in the same request. A cas could return that only
 * together with the old value.
 */
async function compare(
  { key, condition }: Swap,
  operations: readonly Operation[],
  { client, options }: Call,
): Promise<CasResult> {
  const check: If = 'absent' in condition ? { key, exists: false } : { key, ...condition }
  const then: Operation[] = [{ scan: { key }, keysOnly: true }, ...operations]
  const body: TransactionBody = { if: [check], then, else: [{ get: key }] }
  const { succeeded, revision, results } = await client.transaction(body, callOptions(options))
  const found = results[0]!
  const entry = 'entries' in found ? found.entries[0] : 'entry' in found ? found.entry : undefined
  return { succeeded, revision, ...(entry && (succeeded ? { previous: entry } : { current: entry })) }
}

/** For an expected or current value that is too large for a transaction. */
async function compareHere({ key, condition }: Swap, call: Call): Promise<CasResult> {
  const { revision, entries } = await call.client.read([key], latest(call))
  const [current] = entries
  if (current === undefined) return { succeeded: false, revision }
  const succeeded =
    'value' in condition
      ? Buffer.compare(current.value, condition.value) === 0
      : 'modRevision' in condition && current.modRevision === condition.modRevision
  return succeeded ? { succeeded, revision, previous: current } : { succeeded, revision, current }
}

async function parseOperands(
  valueArgs: readonly string[],
  flags: CasOptions,
  notation: Notation,
  context: CliContext,
): Promise<{ condition: Condition; newValue: Uint8Array }> {
  const expectedCount = flags.absent || flags.ifRevision !== undefined ? 1 : 2
  if (valueArgs.length !== expectedCount) {
    throw new UsageError(
      expectedCount === 1
        ? 'with --if-revision or --absent, cas takes a key and the new value'
        : 'cas takes a key, the expected value and the new value ' +
            '(or --if-revision or --absent in place of the expected value)',
    )
  }
  const values = await decodeValues(valueArgs, notation, context)
  const newValue = values.at(-1)!
  if (flags.absent) return { condition: { absent: true }, newValue }
  if (flags.ifRevision !== undefined) return { condition: { modRevision: flags.ifRevision }, newValue }
  return { condition: { value: values[0]! }, newValue }
}

function describe(current: Entry | undefined, notation: Notation): string {
  if (!current) return 'the key does not exist'
  return `the key was last changed at revision ${current.modRevision} and has the value ${display(current.value, notation)}`
}
