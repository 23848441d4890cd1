import { type Command, InvalidArgumentError } from 'commander'
import { type Invocation, print } from '../context.ts'
import { escapeField } from '../escape.ts'
import { ExitCode } from '../failure.ts'
import { callOptions } from '../global-options.ts'
import {
  addNotationOptions,
  display,
  jsonKey,
  type Notation,
  type NotationFlags,
  notationOf,
  timeLeft,
} from '../values.ts'
import { type Call, printMiss, printResult, withClient } from '../with-client.ts'

const ID_HELP = 'as `balsa lease ls` or `balsa get --long` shows it; or 0x and the id that etcdctl shows'

/** `balsa lease ls | show ID | revoke ID`: the leases of all clients. Exits with 1 if there is no such lease. */
export function addLease(program: Command, invocation: Invocation): void {
  const lease = program.command('lease').description('list leases, show their keys, or end one')
  lease
    .command('ls')
    .alias('list')
    .description('list all leases, the next to end first: id, tab, time left')
    .action((_: object, command: Command) => withClient(command, invocation, list))
  addNotationOptions(lease.command('show'))
    .description('show the time that a lease has left, and its keys')
    .argument('<id>', ID_HELP, parseId)
    .action((id: string, flags: NotationFlags, command: Command) =>
      withClient(command, invocation, (call) => show(call, id, notationOf(flags))),
    )
  lease
    .command('revoke')
    .description('end a lease now, and delete its keys')
    .argument('<id>', ID_HELP, parseId)
    .action((id: string, _: object, command: Command) =>
      withClient(command, invocation, (call) => revoke(call, id)),
    )
}

async function list({ client, options, invocation }: Call): Promise<number> {
  const leases = await client.leases({ timeoutMs: options.timeoutMs })
  leases.sort((one, other) => one.leftMs - other.leftMs)
  const lines = options.json
    ? [JSON.stringify({ leases })]
    : leases.map((lease) => `${lease.id}\t${timeLeft(lease)}`)
  await print(invocation.context.stdout, lines.map((line) => `${line}\n`).join(''))
  return ExitCode.Ok
}

async function show(call: Call, id: string, notation: Notation): Promise<number> {
  const [lease] = await call.client.leases({ ids: [id], keys: true, timeoutMs: call.options.timeoutMs })
  if (lease === undefined) return missing(call, id, { lease: null })
  const { keys = [] } = lease
  const lines = [
    `lease ${id}, ${timeLeft(lease)}, ${keys.length} ${keys.length === 1 ? 'key' : 'keys'}`,
    ...keys.map((key) => escapeField(display(key, notation), call.invocation.context.stdout)),
  ]
  const result = { lease: { ...lease, keys: keys.map((key) => jsonKey(key, notation)) } }
  await printResult(call, result, lines.join('\n'))
  return ExitCode.Ok
}

async function revoke(call: Call, id: string): Promise<number> {
  const result = await call.client.revokeLease(id, callOptions(call.options))
  if (!result.revoked) return missing(call, id, result)
  await printResult(call, result, `revoked (revision ${result.revision})`)
  return ExitCode.Ok
}

async function missing(call: Call, id: string, result: object): Promise<number> {
  if (call.options.json) await printResult(call, result, '')
  await printMiss(call, `there is no lease ${id}: it has ended, or never existed`)
  return ExitCode.NotFound
}

/** Returns the id in decimal. */
function parseId(text: string): string {
  const id = /^(?:\d+|0x[\da-f]+)$/i.test(text) ? BigInt(text) : 0n
  if (id > 0n && id < 2n ** 63n) return `${id}`
  throw new InvalidArgumentError(`Give the id ${ID_HELP}.`)
}
