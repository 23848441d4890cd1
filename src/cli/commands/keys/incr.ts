import type { Command } from 'commander'
import { TextArgument } from '../../command-line.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { durationOption, MAX_TTL_DAYS } from '../../input/option-values.ts'
import { printResult, withClient } from '../../with-client.ts'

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
  command.action(async (key: string, amount: string, { ttl: ttlMs }: { readonly ttl?: number }) => {
    if (!/^[+-]?\d+$/.test(amount)) throw new UsageError(`the amount must be an integer, not "${amount}"`)
    await withClient(command, invocation, async (call) => {
      const value = `${await call.client.increment(key, BigInt(amount), { ...callOptions(call.options), ttlMs })}`
      // As text, because many JSON parsers would round 64 bits.
      await printResult(call, { value }, value)
      return ExitCode.Ok
    })
  })
}
