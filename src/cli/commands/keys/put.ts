import { type Command, Option } from 'commander'
import { type Invocation, writeLines } from '../../context.ts'
import { durationOption, MAX_TTL_DAYS } from '../../input/option-values.ts'
import { TextArgument } from '../../command-line.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import {
  addNotationOptions,
  decode,
  decodeValues,
  type NotationFlags,
  notationOf,
} from '../../input/values.ts'
import { printResult, withClient } from '../../with-client.ts'
import { type KeepTtlFlag, putKeepingLeases } from './lifetimes.ts'

interface PutFlags extends NotationFlags, KeepTtlFlag {
  readonly ttl?: number
  readonly fast?: boolean
}

/** `balsa put K V [K V …]`: writes all pairs atomically, at one revision. */
export function addPut(program: Command, invocation: Invocation): void {
  const command = program
    .command('put')
    .description('set one or more keys atomically')
    .addArgument(
      new TextArgument(
        '<pairs...>',
        'key value [key value …]; a value of "-" is read from standard input, byte for byte',
      ),
    )
    .usage('[options] <key> <value> [<key> <value> ...]')
    .addOption(
      durationOption(
        '--ttl <duration>',
        'delete each key after this duration, such as 30s, unless it is overwritten',
        MAX_TTL_DAYS,
      ),
    )
    .addOption(
      new Option(
        '--keep-ttl',
        'existing keys keep their TTL or lease, instead of becoming permanent',
      ).conflicts(['ttl', 'fast']),
    )
    .option('--fast', 'complete in one round trip if the nodes allow it (--write-mode); prints no revision')
  addNotationOptions(command).action(async (args: string[], flags: PutFlags) => {
    const { ttl: ttlMs, fast = false } = flags
    if (args.length % 2 !== 0) {
      throw new UsageError(
        `put takes key-value pairs, but "${args.at(-1)}" has no value ` +
          '(use "" for an empty value, and put arguments that start with a dash after --)',
      )
    }
    if (ttlMs !== undefined && fast) throw new UsageError('specify either --ttl or --fast, not both')
    const notation = notationOf(flags)
    const keys = args.filter((_, index) => index % 2 === 0).map((arg) => decode(arg, notation))
    const valueArgs = args.filter((_, index) => index % 2 === 1)
    const values = await decodeValues(valueArgs, notation, invocation.context)
    const pairs = keys.map((key, index) => [key, values[index]!] as const)
    await withClient(command, invocation, async (call) => {
      const options = callOptions(call.options)
      const report = async (result: object, text: string): Promise<number> => {
        await printResult(call, result, text)
        // An unquoted value, or Redis's `EX 60`, creates unintended pairs.
        if (pairs.length > 1 && !call.options.json)
          await writeLines(invocation.context.stderr, `balsa: wrote ${pairs.length} keys`)
        return ExitCode.Ok
      }
      if (fast) {
        await call.client.putMany(pairs, { ...options, fast })
        return report({}, 'OK')
      }
      if (flags.keepTtl) {
        const { revision } = await putKeepingLeases(
          pairs.map(([key, value]) => ({ key, value })),
          call,
        )
        return report({ revision }, `OK (revision ${revision})`)
      }
      // With a TTL, `putMany` is a transaction, which costs more than a put.
      const { revision } = await (ttlMs !== undefined && pairs.length === 1
        ? call.client.put(...pairs[0]!, { ...options, ttlMs })
        : call.client.putMany(pairs, { ...options, ...(ttlMs !== undefined && { ttlMs }) }))
      return report({ revision }, `OK (revision ${revision})`)
    })
  })
}
