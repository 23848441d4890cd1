import { Option, type Command } from 'commander'
import type { Invocation } from '../../context.ts'
import { addNode, removeNode } from '../../cluster/change.ts'
import { globalOptions } from '../../global-options.ts'
import { parseDirectory, integerParser } from '../../input/option-values.ts'
import { startCluster, type StartOptions } from '../../cluster/start.ts'

const DIR_OPTION = ['--dir <dir>', 'directory for node data and logs', parseDirectory, '.balsa'] as const

const MAX_PORT = 65_535

/**
 * `balsa cluster start`: runs a cluster of processes on this machine, for evaluation and development. `balsa cluster
 * add` and `remove` resize it while it runs.
 */
export function addCluster(program: Command, invocation: Invocation): void {
  const cluster = program
    .command('cluster')
    .description('run a local cluster on this machine')
    .configureHelp({ showGlobalOptions: false })
  cluster
    .command('start')
    .description('start the nodes, one process each, and run until Ctrl-C')
    .addOption(
      new Option(
        '--nodes <n>',
        'number of nodes, 1 to 9 (default: the size of the existing cluster, or 3)',
      ).argParser(integerParser(1, 9)),
    )
    .option(...DIR_OPTION)
    .addOption(
      new Option(
        '--base-port <port>',
        'first client port, or 0 for any free ports; peer ports are 1000 higher (default: 7001)',
      ).argParser(integerParser(0, MAX_PORT - 1008)),
    )
    .option(
      '--cluster-name <name>',
      'name for a new cluster; a standby needs a different name than its source',
    )
    .option('--relay', 'connect the nodes through a relay, so that `balsa chaos` can partition them')
    .option('--tls', 'create certificates and encrypt all connections')
    .action(async (options: StartOptions) => {
      invocation.exitCode = await startCluster(options, invocation.context)
    })
  cluster
    .command('add')
    .description('add a node to the running cluster and wait until it is a voter')
    .option(...DIR_OPTION)
    .action(async ({ dir }: { dir: string }, command: Command) => {
      const { login } = globalOptions(command, invocation.context.env)
      invocation.exitCode = await addNode(dir, invocation.context, login)
    })
  cluster
    .command('remove')
    .description('remove a node from the running cluster and stop it; its data is kept')
    .argument('<id>', 'node id, such as n2')
    .option(...DIR_OPTION)
    .option('--force', 'skip the safety checks')
    .action(
      async (id: string, { dir, force = false }: { dir: string; force?: boolean }, command: Command) => {
        const { login } = globalOptions(command, invocation.context.env)
        invocation.exitCode = await removeNode(id, { dir, force }, invocation.context, login)
      },
    )
}
