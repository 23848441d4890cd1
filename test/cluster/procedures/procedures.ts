// The procedures of the manual, step by step. A step that the manual or an error does not give does not belong here.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { ExitCode } from '../../../src/cli/failure.ts'
import type { FollowStatus } from '../../../src/wire/recovery/follow.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import type { Deployment } from './deployment.ts'
import { addressesOf, type Flags, type Machine, peersOf } from './machine.ts'

export type Procedure = (cluster: Deployment) => Promise<unknown>

const NEW_PASSWORD = 'the new password'

/** The rows of the table. In most histories, the oldest and the newest member have different settings. */
export const PROCEDURES: Readonly<Record<string, Procedure>> = {
  'replace the oldest member': (cluster) => replace(cluster, cluster.oldest),
  'replace the oldest member while a later one leads': async (cluster) => {
    await cluster.balsa(['transfer-leader', (await add(cluster)).id])
    await replace(cluster, cluster.oldest)
  },
  'replace the oldest member, guided only by errors': (cluster) => replaceByAdvice(cluster, cluster.oldest),
  'replace the newest member': (cluster) => replace(cluster, cluster.newest),
  'add a node': (cluster) => add(cluster, cluster.newest),
  'remove the oldest member': (cluster) => remove(cluster, cluster.oldest),
  'move the oldest member': (cluster) => move(cluster, cluster.oldest),
  'move the newest member': (cluster) => move(cluster, cluster.newest),
  'move all nodes': moveAll,
  'restore a backup': restore,
  'force a new cluster from the oldest member': (cluster) => loseMajority(cluster, cluster.oldest),
  'force a new cluster from the newest member': (cluster) => loseMajority(cluster, cluster.newest),
  "reset root's password with the data directories": resetPassword,
  "reset root's password with a backup": resetPasswordFromBackup,
  'promote a standby': failOver,
  'self-repair of the oldest member': (cluster) => selfRepair(cluster, cluster.oldest),
  'self-repair of the newest member': (cluster) => selfRepair(cluster, cluster.newest),
}

/** deploy.md */
export async function found(cluster: Deployment, flags: Flags = {}): Promise<void> {
  cluster.members = [await cluster.newMachine(), await cluster.newMachine(), await cluster.newMachine()]
  cluster.founding = { ...flags, peers: peersOf(cluster.members) }
  for (const machine of cluster.members) machine.flags = { ...cluster.founding }
  await cluster.startAll()
}

/** members.md, "Replace a dead node" */
async function replace(cluster: Deployment, machine: Machine): Promise<void> {
  const [other] = await loseDisk(cluster, machine)
  await replaceVia(cluster, machine, other!.address)
}

/** An operator who skips the manual starts the node without `--join`, and learns the rest from an error. */
async function replaceByAdvice(cluster: Deployment, machine: Machine): Promise<void> {
  const others = await loseDisk(cluster, machine)
  delete machine.flags.bootstrap
  // A node whose `--join` is outdated would only search for 30 seconds, with its ports closed.
  if (machine.flags.join === undefined) await machine.tryStart()
  const advice = await until('`members replace` to succeed or give advice', async () => {
    const { errors, exitCode } = await cluster.attempt(['members', 'replace', machine.id], others)
    return exitCode === ExitCode.Ok || /start it with an empty one and --join ([\d.:]+)/.exec(errors)?.[1]
  })
  if (advice === true) return
  await machine.loseDisk()
  await replaceVia(cluster, machine, advice)
}

async function replaceVia(cluster: Deployment, machine: Machine, address: string): Promise<void> {
  machine.flags = { ...machine.flags, join: address }
  await machine.start()
  await cluster.balsa(['members', 'replace', machine.id], cluster.members, /has not reconnected/)
}

/** Returns the other members, which have acknowledged a write in the meantime. */
async function loseDisk(cluster: Deployment, machine: Machine): Promise<Machine[]> {
  const others = cluster.members.filter((each) => each !== machine)
  await machine.loseDisk()
  await cluster.write(others[0])
  return others
}

/** members.md, "Add a node" */
export async function add(cluster: Deployment, via = cluster.oldest, machine?: Machine): Promise<Machine> {
  const added = machine ?? (await cluster.newMachine())
  added.flags = { join: via.address }
  added.env = cluster.env
  cluster.members.push(added)
  await added.start()
  await added.ready()
  return added
}

/** members.md, "Remove a node" */
export async function remove(cluster: Deployment, machine: Machine): Promise<void> {
  await cluster.balsa(['members', 'remove', machine.id])
  cluster.members = cluster.members.filter((each) => each !== machine)
  await machine.stop()
  await machine.loseDisk()
}

/** members.md, "Move a node" */
async function move(cluster: Deployment, machine: Machine): Promise<void> {
  const { flags, peerAddress: oldAddress } = machine
  await machine.stop()
  await machine.changeAddresses()
  if (flags.peers !== undefined) flags.peers = flags.peers.replace(oldAddress, machine.peerAddress)
  await machine.start()
  if (flags.join !== undefined)
    await cluster.balsa(['members', 'update', machine.id, '--peer-address', machine.peerAddress])
}

/** members.md, "Move a node", if all move together */
async function moveAll(cluster: Deployment): Promise<void> {
  await cluster.onAll((machine) => machine.stop())
  await cluster.onAll((machine) => machine.changeAddresses())
  for (const { flags } of cluster.members) {
    flags.peers = peersOf(cluster.members)
    if (flags.join !== undefined) flags.join = cluster.oldest.address
  }
  await cluster.startAll()
}

/** recovery.md, "All disks are lost" */
export async function restore(cluster: Deployment): Promise<void> {
  const file = await backUp(cluster)
  await cluster.onAll((machine) => machine.loseDisk())
  await restoreMembers(cluster, file)
}

async function backUp(cluster: Deployment): Promise<string> {
  const file = join(temporaryDirectory(), 'nightly.balsa')
  await cluster.balsa(['backup', file])
  return file
}

/** backup.md, "Restore a backup" */
async function restoreMembers(cluster: Deployment, file: string, ...options: string[]): Promise<void> {
  const name = `${cluster.oldest.flags['cluster-name'] ?? 'production'}-2`
  const shared = ['--members', cluster.members.map(({ id }) => id).join(), '--cluster-name', name, ...options]
  cluster.founding = { 'cluster-name': name, peers: peersOf(cluster.members) }
  await cluster.onAll(async ({ data, flags, id }) => {
    await cluster.balsa(['restore', file, '--node', id, '--data', data, ...shared])
    Object.assign(flags, cluster.founding)
  })
  await cluster.startAll()
}

export async function loseMajority(cluster: Deployment, survivor: Machine): Promise<void> {
  await cluster.settled()
  await cluster.onAll((machine) => (machine === survivor ? machine.crash() : machine.loseDisk()))
  await forceNewCluster(cluster, [survivor])
}

/** recovery.md, "A majority is lost" */
async function forceNewCluster(
  cluster: Deployment,
  survivors: Machine[],
  ...options: string[]
): Promise<void> {
  const recover = ({ data }: Machine): string[] => ['recover', '--data', data, '--force-new-cluster']
  const logs = []
  for (const machine of survivors) {
    const { text } = await cluster.attempt(recover(machine))
    const [, term, index] = /term (\d+) and index (\d+)/.exec(text) ?? assert.fail(text)
    logs.push({ machine, term: Number(term), index: Number(index) })
  }
  const { machine: chosen } = logs.sort((a, b) => b.term - a.term || b.index - a.index)[0]!
  await cluster.balsa([...recover(chosen), '--yes', ...options])
  const others = cluster.members.filter((machine) => machine !== chosen)
  cluster.members = [chosen]
  await chosen.start()
  for (const machine of others) {
    await machine.loseDisk()
    await add(cluster, chosen, machine)
  }
}

/** users.md, "Reset root's password" */
async function resetPassword(cluster: Deployment): Promise<void> {
  await enableAccessControl(cluster)
  await cluster.onAll((machine) => machine.stop())
  cluster.env = { BALSA_USER: `root:${NEW_PASSWORD}` }
  await forceNewCluster(cluster, cluster.members, '--root-password', NEW_PASSWORD)
}

async function resetPasswordFromBackup(cluster: Deployment): Promise<void> {
  await enableAccessControl(cluster)
  const file = await backUp(cluster)
  await cluster.onAll((machine) => machine.loseDisk())
  const others = cluster.members.splice(1)
  cluster.env = { BALSA_USER: `root:${NEW_PASSWORD}` }
  await restoreMembers(cluster, file, '--root-password', NEW_PASSWORD)
  for (const machine of others) await add(cluster, cluster.oldest, machine)
}

async function enableAccessControl(cluster: Deployment): Promise<void> {
  await cluster.balsa(['user', 'add', 'root', 'the forgotten password'])
  cluster.env = { BALSA_USER: 'root:the forgotten password' }
  await cluster.balsa(['auth', 'enable'])
}

/** standby.md: a planned failover, after which the source is shut down. */
async function failOver(cluster: Deployment): Promise<void> {
  const source = cluster.members
  await found(cluster, { 'cluster-name': 'standby' })
  await cluster.balsa(['follow', addressesOf(source)])
  await cluster.write(source[0])
  const { revision } = await cluster.json<{ revision: number }>(['put', 'last', 'write'], source)
  await until(
    "the source's revision",
    async () => (await cluster.json<{ follow: FollowStatus }>(['follow'])).follow.revision >= revision,
  )
  await cluster.balsa(['follow', '--promote'])
  await Promise.all(source.map((machine) => machine.crash()))
}

/** self-repair.md: turns it on with a rolling restart, and then loses a disk. */
async function selfRepair(cluster: Deployment, victim: Machine): Promise<void> {
  const flags = {
    ...cluster.founding,
    'self-repair': 'on',
    bootstrap: 'off',
    voters: String(cluster.members.length),
    join: addressesOf(cluster.members),
  }
  for (const machine of cluster.members) {
    await machine.stop()
    machine.flags = flags
    await machine.start()
    await machine.ready()
  }
  await loseDisk(cluster, victim)
  await victim.start()
}
