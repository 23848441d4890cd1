import type { Command } from 'commander'
import type { TransactionBody } from '../../../client/keys/transaction.ts'
import { parseJson } from '../../../common/json.ts'
import { TextError } from '../../../common/text.ts'
import { type Invocation, write } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { printExitReason, withClient } from '../../with-client.ts'
import { readText } from '../../input/text-input.ts'

/** `balsa transaction JSON`: runs `client.transaction`. Exits with 1 if a condition fails. */
export function addTransaction(program: Command, invocation: Invocation): void {
  const command = program
    .command('transaction')
    .description('run operations atomically if all conditions hold; exits with 1 if one does not')
    .argument(
      '<json>',
      '{"if":[{"key":"a","value":"1"}], "then":[{"put":"a","value":"2"}], "else":[{"get":"a"}]}; "-" reads it from standard input',
    )
  command.action(async (arg: string) => {
    const body = parseBody(arg === '-' ? await readText(arg, invocation.context) : arg)
    await withClient(command, invocation, async (call) => {
      const result = await call.client.transaction(body, callOptions(call.options))
      await write(
        invocation.context.stdout,
        `${JSON.stringify(result, undefined, call.options.json ? 0 : 2)}\n`,
      )
      if (result.succeeded) return ExitCode.Ok
      await printExitReason(call, 'a condition failed, so the "else" branch ran')
      return ExitCode.NotFound
    })
  })
}

function parseBody(text: string): TransactionBody {
  try {
    return parseJson(text) as TransactionBody
  } catch (error) {
    if (error instanceof TextError) throw new UsageError(`invalid transaction: ${error.message}`)
    throw new UsageError(`the transaction is not valid JSON: ${(error as Error).message}`)
  }
}
