import type { Command } from 'commander'
import type { Invocation } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { durationOption } from '../../input/option-values.ts'
import { readText } from '../../input/text-input.ts'
import { formatTable } from '../../output/columns.ts'
import { createColors } from '../../output/terminal.ts'
import { type Call, printResult, printTable, withClient } from '../../with-client.ts'

/** `balsa user token`: prints only the token, so that scripts can use the output directly. */
export function addToken(user: Command, invocation: Invocation): void {
  const command = user
    .command('token')
    .description('issue a temporary token for logging in without a password')
    .addOption(durationOption('--ttl <duration>', 'token lifetime, up to 30d (default: 12h)', 30))
  command.action(({ ttl: ttlMs }: { readonly ttl?: number }) =>
    withClient(command, invocation, async (call) => {
      const issued = await call.client.issueToken({ ttlMs, timeoutMs: call.options.timeoutMs })
      await printResult(call, issued, issued.token)
      return ExitCode.Ok
    }),
  )
}

export function addRevokeToken(user: Command, invocation: Invocation): void {
  const command = user
    .command('revoke-token')
    .description('revoke a token, and all that were issued with it')
    .argument('<token>', 'the token, or "-" to read it from standard input')
  command.action(async (given: string) => {
    const token = given === '-' ? await readText('-', invocation.context) : given
    await submit(command, invocation, (client, options) => client.revokeToken(token.trim(), options))
  })
}

/** The subcommands of `balsa auth` that concern all users' tokens. */
export function addTokenKeys(auth: Command, invocation: Invocation): void {
  const list = auth.command('keys').description('list the keys with which nodes sign tokens')
  list.action(() =>
    withClient(list, invocation, async (call) => {
      const { tokens } = await call.client.accessControl({ tokens: true, timeoutMs: call.options.timeoutMs })
      const { keys } = tokens!
      const rows = keys.map(({ id, node, state, retiredAtMs }) => [
        id,
        node,
        state,
        retiredAtMs === undefined ? '' : new Date(retiredAtMs).toISOString(),
      ])
      const text =
        keys.length === 0
          ? 'No keys. Nodes create them once a user has a password.'
          : formatTable(['id', 'node', 'state', 'retired'], rows, createColors(invocation.context))
      await printTable(call, { keys }, text)
      return ExitCode.Ok
    }),
  )
  const withdraw = auth
    .command('withdraw-key')
    .description("revoke all tokens that a node's key has signed")
    .argument('<id>', 'key id from `balsa auth keys`')
  withdraw.action((id: string) =>
    submit(withdraw, invocation, (client, options) => client.withdrawTokenKey(id, options)),
  )
}

function submit(
  command: Command,
  invocation: Invocation,
  change: (client: Call['client'], options: { readonly timeoutMs: number }) => Promise<void>,
): Promise<void> {
  return withClient(command, invocation, async (call) => {
    await change(call.client, { timeoutMs: call.options.timeoutMs })
    await printResult(call, {}, 'OK')
    return ExitCode.Ok
  })
}
