import { type Command, Option } from 'commander'
import { fetchClientsReport, killClient } from '../../../client/admin/client-report.ts'
import {
  CLIENT_ORDERS,
  type ClientOrder,
  clientsView,
  slowRequestsView,
  type View,
} from '../../output/client-views.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { integerParser } from '../../input/option-values.ts'
import { createColors } from '../../output/terminal.ts'
import { type Call, printExitReason, printResult, printTable, withClient } from '../../with-client.ts'

/** Fits a terminal of 24 rows. */
const DEFAULT_ROWS = 20

/** Loads are shares of the fetched clients' total, so even a short list is chosen from this many. */
const MIN_FETCHED = 1000

const MAX_LIMIT = 10_000

interface Flags {
  readonly sort: ClientOrder
  readonly limit?: number
  readonly connections?: true
  readonly wide?: true
}

/** `balsa clients [kill ID | slow]`: shows who uses the cluster, and disconnects a client. */
export function addClients(program: Command, invocation: Invocation): void {
  const clients = program
    .command('clients')
    .description('show who is using the cluster; lists the clients of all nodes, busiest first')
    .addOption(
      new Option('--sort <by>', 'sort order; load is the larger share of the total cost or of all requests')
        .choices(CLIENT_ORDERS)
        .default('load'),
    )
    .option(
      '--limit <count>',
      `maximum number of rows (default: ${DEFAULT_ROWS}, or ${MIN_FETCHED} with --json)`,
      integerParser(1, MAX_LIMIT),
    )
    .option('--connections', 'show one row per connection instead of per client, as --json does')
    .option('--wide', 'show all columns in full, even if they do not fit the terminal')
  const limitOf = ({ options }: Call) =>
    clients.opts<Flags>().limit ?? (options.json ? MIN_FETCHED : DEFAULT_ROWS)
  const show = async (call: Call, view: View): Promise<number> => {
    const { context } = invocation
    const width = clients.opts<Flags>().wide ? Infinity : context.stdout.columns || Infinity
    await printTable(call, view.json, view.lines(width, createColors(context)).join('\n'))
    return ExitCode.Ok
  }
  clients.action(({ sort, connections }: Flags) =>
    withClient(clients, invocation, async (call) => {
      const report = await fetchClientsReport(Math.max(limitOf(call), MIN_FETCHED), call.options)
      return show(call, clientsView(report, sort, limitOf(call), connections ? 'connection' : 'client'))
    }),
  )
  clients
    .command('slow')
    .description('list recent slow requests on all nodes, newest first')
    .action((_: object, command: Command) =>
      withClient(command, invocation, async (call) =>
        show(call, slowRequestsView(await fetchClientsReport(1, call.options), limitOf(call))),
      ),
    )
  clients
    .command('kill')
    .description("close a client's connection; the client may reconnect")
    .argument('<id>', 'client id from `balsa clients`, or the name of a client with one connection')
    .action((id: string, _: object, command: Command) =>
      withClient(command, invocation, (call) => kill(call, id)),
    )
}

/** Resolves a name, user or address to the id of its connection. Anything else is taken for an id. */
async function idOf(call: Call, given: string): Promise<string> {
  const { clients } = await fetchClientsReport(MAX_LIMIT, call.options)
  const ids = clients.flatMap(({ id, name, user, address, closed }) =>
    !closed && [name, user, address, address.replace(/:\d+$/, '')].includes(given) ? id : [],
  )
  if (ids.length <= 1) return ids[0] ?? given
  throw new UsageError(
    `${given} has ${ids.length} connections. Pass one of their ids: ${ids.slice(0, DEFAULT_ROWS).join(', ')}`,
  )
}

async function kill(call: Call, given: string): Promise<number> {
  let id = given
  let killed = await killClient(id, call.options)
  if (!killed && (id = await idOf(call, given)) !== given) killed = await killClient(id, call.options)
  if (killed || call.options.json)
    await printResult(call, { id, killed }, `Closed ${id}. If it reconnects, see \`balsa help rate-limit\`.`)
  if (killed) return ExitCode.Ok
  await printExitReason(call, `client ${id} is not connected: see \`balsa clients\` for the current ids`)
  return ExitCode.NotFound
}
