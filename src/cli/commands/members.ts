import type { Command } from 'commander'
import type { ChangeOptions, Member, MemberChange } from '../../client/members.ts'
import { UnavailableError } from '../../errors.ts'
import type { Invocation } from '../context.ts'
import { ExitCode } from '../failure.ts'
import { printMiss, printTable, withClient, type Call } from '../with-client.ts'
import { type Cell, colours, drawTable, type Colours } from '../terminal.ts'

/** Interval between attempts to promote a learner, in milliseconds. */
const RETRY_MS = 500

const FORCE = ['--force', 'skip the safety checks'] as const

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
        return show(call, await call.client.members({ timeoutMs }))
      }),
    )
  const change = (
    name: string,
    description: string,
    changeOf: (id: string, flags: Flags) => MemberChange,
  ): Command => {
    const changing = command.command(name).description(description).argument('<id>', 'node id')
    return changing.action((id: string, ...[given]: [Flags]) =>
      withClient(changing, invocation, async (call) => {
        const { timeoutMs } = call.options
        const wanted = changeOf(id, given)
        const options = { timeoutMs, force: given.force ?? false }
        // The cluster treats removing an unknown node as a no-op, so a typo would go unnoticed.
        if (wanted.action === 'remove' && !(await isMember(call, id))) {
          await printMiss(call, `${id} is not a member`)
          return ExitCode.NotFound
        }
        const members = await call.client.changeMembers([wanted], options)
        return show(
          call,
          wanted.action === 'replace' && !given.learner ? await promoted(call, id, options) : members,
        )
      }),
    )
  }
  change('add', 'add a node as a learner, which receives all data but does not vote', (id, flags) => ({
    action: 'learner',
    id,
    peerAddress: flags.peerAddress,
    clientAddress: flags.clientAddress,
  }))
    .requiredOption('--peer-address <host:port>', 'address that other nodes connect to')
    .option('--client-address <host:port>', 'address that clients connect to')
    .option(...FORCE)
  change('promote', 'promote a caught-up learner to a voter', (id) => ({ action: 'voter', id })).option(
    ...FORCE,
  )
  change('remove', 'remove a node from the cluster', (id) => ({ action: 'remove', id })).option(...FORCE)
  change('update', 'update the addresses of a node', (id, flags) => ({
    action: 'update',
    id,
    peerAddress: flags.peerAddress,
    clientAddress: flags.clientAddress,
  }))
    .option('--peer-address <host:port>', 'address that other nodes connect to')
    .option('--client-address <host:port>', 'address that clients connect to')
  change(
    'replace',
    'replace a node that has lost its disk; start it with an empty data directory first',
    (id) => ({ action: 'replace', id }),
  )
    .option('--learner', 'keep it as a learner instead of waiting to promote it')
    .option(...FORCE)
}

async function isMember({ client, options: { timeoutMs } }: Call, id: string): Promise<boolean> {
  const members = await client.members({ timeoutMs })
  return members.some((member) => member.id === id)
}

/** Promotes a learner as soon as it has caught up. */
async function promoted(call: Call, id: string, { timeoutMs }: ChangeOptions): Promise<readonly Member[]> {
  for (;;) {
    try {
      return await call.client.changeMembers([{ action: 'voter', id }], { timeoutMs })
    } catch (error) {
      if (!(error instanceof UnavailableError) || call.options.signal?.aborted) throw error
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
    }
  }
}

async function show(call: Call, members: readonly Member[]): Promise<number> {
  await printTable(call, members, membersTable(members, colours(call.invocation.context)))
  return ExitCode.Ok
}

/** Formats the members as a table. */
function membersTable(members: readonly Member[], paint: Colours): string {
  const head = ['node', 'role', 'client address', 'peer address', 'state']
  const rows = members.map((member) => {
    const { id, clientAddress, peerAddress, voter, leader } = member
    const role = leader ? 'leader' : voter ? 'voter' : 'learner'
    return [id, role, clientAddress || '?', peerAddress || '?', stateOf(member)]
  })
  return drawTable(head, rows, paint)
}

function stateOf({ connected, entriesBehind }: Member): Cell {
  if (!connected) return { text: 'not connected', colour: 'bad' }
  if (entriesBehind === 0) return { text: 'up to date', colour: 'good' }
  return entriesBehind === 1 ? '1 entry behind' : `${entriesBehind} entries behind`
}
