import type { Command } from 'commander'
import type { Invocation } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { printResult, withClient } from '../../with-client.ts'

/** `balsa transfer-leader [ID]`: transfers leadership to another node. */
export function addTransferLeader(program: Command, invocation: Invocation): void {
  const command = program
    .command('transfer-leader')
    .description('transfer leadership to another node; requests are briefly delayed, but do not fail')
    .argument('[id]', 'node that becomes leader (default: the first one that is ready)')
    .action(async (to: string | undefined) => {
      await withClient(command, invocation, async (call) => {
        const { timeoutMs } = call.options
        const { leader, term } = await call.client.transferLeader(to, { timeoutMs })
        await printResult(call, { leader, term }, `${leader} is the leader in term ${term}`)
        return ExitCode.Ok
      })
    })
}
