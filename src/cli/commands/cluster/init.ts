import type { Command } from 'commander'
import { systemClock } from '../../../common/clock.ts'
import { ConfigurationError, WrongDirectoryError } from '../../../common/errors.ts'
import type { NodeConfig } from '../../../config/config.ts'
import { assertNoPlainPort } from '../../../server/exposure.ts'
import { checkPaths } from '../../../server/paths.ts'
import { openDataDirectory } from '../../../storage/data-directory.ts'
import { nonRootOwnerOf, transferOwnership } from '../../../storage/directory-owner.ts'
import { IDENTITY_FILE } from '../../../storage/identity.ts'
import { NodeDisk } from '../../../storage/node-disk.ts'
import { type Invocation, writeResult } from '../../context.ts'
import { addSettings, configOf } from './node-settings.ts'

const HELP = `
It takes the same options and variables as \`balsa serve\`. Run it once for each node in --peers, as the
user who runs the node. Never repeat it from a unit or a script: nodes that have lost their volumes
would become a new, empty cluster. A node that is added or replaced later needs --join instead.`

/** `balsa init`: creates the data directory with which a node may found a cluster. */
export function addInit(program: Command, { context }: Invocation): void {
  const command = program
    .command('init')
    .description("create a node's data directory for a new cluster, once")
    .addHelpText('after', HELP)
  addSettings(command, { hidden: true })
  command.action(async () => {
    const { config } = await configOf(command, context)
    const { id, clusterName, peers } = config
    const path = await createFounder(config)
    const members = [...peers.keys()]
    await writeResult(
      context,
      command.optsWithGlobals<{ readonly json?: boolean }>().json ?? false,
      { id, clusterName, members, data: path },
      `Created ${path} for ${id}, a founder of the cluster "${clusterName}" of ${members.join(', ')}.`,
    )
  })
}

/** Resolves to the directory's absolute path. */
async function createFounder(config: NodeConfig): Promise<string> {
  const { clusterName, id, isFounder, join, joinAs, peers } = config
  if ((join !== undefined && !isFounder) || joinAs === 'learner')
    throw new ConfigurationError(
      `${id} is set up to join a cluster, so it needs no \`balsa init\`: just start it.`,
    )
  assertNoPlainPort(config)
  checkPaths(config)
  const disk = await NodeDisk.open(config.dataDir)
  if ((await disk.list()).includes(IDENTITY_FILE))
    throw new WrongDirectoryError(`${disk.path} already belongs to a node: start that, or check --data.`)
  const identity = { nodeId: id, clusterName, members: [...peers.keys()] }
  const directory = await openDataDirectory(disk, { ...identity, clock: systemClock({ keepAlive: true }) })
  await directory.close()
  // systemd changes the owner of a service's files only if the directory itself has another one.
  transferOwnership(nonRootOwnerOf(disk.path), disk.path)
  return disk.path
}
