import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import type { ChangeOptions, Member, MemberChange } from '../../../client/admin/members.ts'
import { UnavailableError } from '../../../common/errors.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UnfinishedError } from '../../failure.ts'
import { printExitReason, printTable, withClient, type Call } from '../../with-client.ts'
import { type Cell, createColors, type Colors } from '../../output/terminal.ts'
import { formatTable } from '../../output/columns.ts'
import { warn } from '../../mistakes.ts'

/** Interval between attempts to promote a learner, in milliseconds. */
const RETRY_MS = 500

/** The reason why a promotion waits is printed after this many attempts, and then at this interval. */
const REPORT_ATTEMPTS = Object.freeze({ first: 4, every: 60 })

const FORCE_OPTION = ['--force', 'skip the safety checks'] as const

interface Flags {
  readonly force?: boolean
  readonly learner?: boolean
  readonly clientAddress?: string
  readonly peerAddress?: string
}

/** `balsa members`: lists and changes the members of the cluster. */
export function addMembers(program: Command, invocation: Invocation): void {
  const command = program
    .command('members')
    .description('list or change the cluster members')
    .action(() =>
      withClient(command, invocation, async (call) => {
        const { timeoutMs } = call.options
        return printMembers(call, await call.client.members({ timeoutMs }))
      }),
    )
  const addChangeCommand = (
    name: string,
    description: string,
    changeOf: (id: string, flags: Flags) => MemberChange,
  ): Command => {
    const subcommand = command.command(name).description(description).argument('<id>', 'node id')
    return subcommand.action((id: string, ...[flags]: [Flags]) =>
      withClient(subcommand, invocation, async (call) => {
        const { timeoutMs } = call.options
        const requested = changeOf(id, flags)
        const options = { timeoutMs, force: flags.force ?? false }
        // The cluster treats removing an unknown node as a no-op, so a typo would go unnoticed.
        if (requested.action === 'remove' && !(await isMember(call, id))) {
          await printExitReason(call, `${id} is not a member`)
          return ExitCode.NotFound
        }
        if (name === 'update' && !flags.peerAddress && !flags.clientAddress)
          await warn(invocation.context, 'nothing to update: pass --peer-address or --client-address')
        const members = await changeMember(call, requested, options)
        return printMembers(
          call,
          requested.action === 'replace' && !flags.learner
            ? await promoteWhenReady(call, id, options)
            : members,
        )
      }),
    )
  }
  addChangeCommand(
    'add',
    'add a node as a learner, which receives all data but does not vote',
    (id, flags) => ({
      action: 'learner',
      id,
      peerAddress: flags.peerAddress,
      clientAddress: flags.clientAddress,
    }),
  )
    .requiredOption('--peer-address <host:port>', 'address that other nodes connect to')
    .option(
      '--client-address <host:port>',
      "address that clients connect to; must match the node's --advertise",
    )
    .option(...FORCE_OPTION)
  addChangeCommand('promote', 'promote a caught-up learner to a voter', (id) => ({
    action: 'voter',
    id,
  })).option(...FORCE_OPTION)
  addChangeCommand('remove', 'remove a node from the cluster', (id) => ({ action: 'remove', id })).option(
    ...FORCE_OPTION,
  )
  addChangeCommand('update', 'update the addresses of a node', (id, flags) => ({
    action: 'update',
    id,
    peerAddress: flags.peerAddress,
    clientAddress: flags.clientAddress,
  }))
    .option('--peer-address <host:port>', 'address that other nodes connect to')
    .option(
      '--client-address <host:port>',
      "address that clients connect to; must match the node's --advertise",
    )
  addChangeCommand(
    'replace',
    'replace a node that has lost its disk; first start it with an empty data directory and --join',
    (id) => ({ action: 'replace', id }),
  )
    .option('--learner', 'keep it as a learner instead of waiting to promote it')
    .option(...FORCE_OPTION)
}

async function isMember({ client, options: { timeoutMs } }: Call, id: string): Promise<boolean> {
  const members = await client.members({ timeoutMs })
  return members.some((member) => member.id === id)
}

/** The followers reconnect if the leader's address changes, and may elect another. An update is safe to repeat. */
async function changeMember(
  { client }: Call,
  change: MemberChange,
  options: ChangeOptions,
): Promise<readonly Member[]> {
  try {
    return await client.changeMembers([change], options)
  } catch (error) {
    if (change.action !== 'update' || !(error instanceof UnavailableError && error.outcomeUnknown))
      throw error
    return client.changeMembers([change], options)
  }
}

/** Promotes a learner as soon as it is fit to vote. That needs an operator if it lacks memory or disk space. */
async function promoteWhenReady(
  call: Call,
  id: string,
  { timeoutMs }: ChangeOptions,
): Promise<readonly Member[]> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call.client.changeMembers([{ action: 'voter', id }], { timeoutMs })
    } catch (error) {
      if (!(error instanceof UnavailableError) || call.options.signal?.aborted) {
        const advice = `To finish, run \`balsa members promote ${id}\`.`
        throw new UnfinishedError(`${id} was replaced, as a learner`, error, { advice })
      }
      if (attempt % REPORT_ATTEMPTS.every === REPORT_ATTEMPTS.first)
        await warn(call.invocation.context, `waiting to promote ${id}: ${error.message}`)
      await sleep(RETRY_MS)
    }
  }
}

async function printMembers(call: Call, members: readonly Member[]): Promise<number> {
  await printTable(call, members, membersTable(members, createColors(call.invocation.context)))
  return ExitCode.Ok
}

/** Formats the members as a table. */
function membersTable(members: readonly Member[], paint: Colors): string {
  const head = ['node', 'role', 'client address', 'peer address', 'state']
  const rows = members.map((member) => {
    const { id, clientAddress, peerAddress, voter, leader } = member
    const role = leader ? 'leader' : voter ? 'voter' : 'learner'
    return [id, role, clientAddress || '?', peerAddress || '?', stateOf(member)]
  })
  return formatTable(head, rows, paint)
}

function stateOf({ connected, entriesBehind }: Member): Cell {
  if (!connected) return { text: 'not connected', color: 'bad' }
  if (entriesBehind === 0) return { text: 'up to date', color: 'good' }
  return entriesBehind === 1 ? '1 entry behind' : `${entriesBehind} entries behind`
}
