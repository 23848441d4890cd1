import type { Command } from 'commander'
import { TextArgument } from '../../command-line.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { durationOption, MAX_TTL_DAYS } from '../../input/option-values.ts'
import { printResult, withClient } from '../../with-client.ts'

interface IncrFlags {
  readonly ttl?: number
  readonly min?: string
  readonly max?: string
}

/** `balsa incr KEY [AMOUNT]`: adds to a counter, and prints its new value. */
export function addIncr(program: Command, invocation: Invocation): void {
  const command = program
    .command('incr')
    .description('add to a counter and print its new value; a missing key counts as 0')
    .addArgument(new TextArgument('<key>', 'key of the counter'))
    .argument('[amount]', 'integer to add, which may be negative', '1')
    .addOption(
      durationOption('--ttl <duration>', 'if the key is new, delete it after this duration', MAX_TTL_DAYS),
    )
    .option('--min <integer>', 'change nothing and exit with 1 if the counter would fall below this')
    .option('--max <integer>', 'change nothing and exit with 1 if the counter would exceed this')
  command.action(async (key: string, amount: string, flags: IncrFlags) => {
    const by = parseInteger('the amount', amount)
    const min = flags.min === undefined ? undefined : parseInteger('--min', flags.min)
    const max = flags.max === undefined ? undefined : parseInteger('--max', flags.max)
    await withClient(command, invocation, async (call) => {
      const options = { ...callOptions(call.options), ttlMs: flags.ttl, min, max }
      const value = `${await call.client.increment(key, by, options)}`
      // As text, because many JSON parsers would round 64 bits.
      await printResult(call, { value }, value)
      return ExitCode.Ok
    })
  })
}

function parseInteger(label: string, text: string): bigint {
  if (!/^[+-]?\d+$/.test(text)) throw new UsageError(`${label} must be an integer, not "${text}"`)
  const integer = BigInt(text)
  if (BigInt.asIntN(64, integer) !== integer)
    throw new UsageError(`${label} must fit in 64 bits, but is ${text}`)
  return integer
}
