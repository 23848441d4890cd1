import { type Command, Option } from 'commander'
import { type Logger, pino } from 'pino'
import { loginOf } from '../../global-options.ts'
import { systemClock, waitAtMost } from '../../../common/clock.ts'
import type { NodeConfig } from '../../../config/config.ts'
import type { Joiner } from '../../../server/joiner.ts'
import type { NodeOptions, RunningNode } from '../../../server/node.ts'
import { openJoiner } from '../../../server/open-joiner.ts'
import { nodeControlFromEnv } from '../../cluster/manager.ts'
import type { CliContext, Invocation } from '../../context.ts'
import { escapeText } from '../../output/escape.ts'
import { setDataAside, withCopiesNamed } from './joining.ts'
import { addSettings, configOf } from './node-settings.ts'
import { type StopSignal, stopSignal } from '../../signals.ts'

/** The process exits this long after `--drain-ms`, even if the node has not stopped. */
const STOP_GRACE_MS = 10_000

const EXIT_CODES_HELP = `
Exit codes: 0 stopped by a signal, 2 invalid settings, 3 address or cluster unavailable, 4 damaged
data, 5 disk failure, 6 disk full, 7 data from another node, cluster or format, 8 outdated copy of
the data or a second cluster, 70 internal error. The last line of the log explains what to do.`

/** `balsa serve`: runs one node in this process until a signal or an error stops it. */
export function addServe(program: Command, invocation: Invocation): void {
  const command = program
    .command('serve')
    .description('run a node; every option can also be set as BALSA_<NAME> or in the --config file')
    .addOption(new Option('--with-parent', 'exit when the parent process exits').hideHelp())
  addSettings(command)
  command.addHelpText('after', EXIT_CODES_HELP)
  command.action(async () => {
    invocation.exitCode = await serve(command, invocation.context)
  })
}

/**
 * Runs a node until it stops.
 * @returns 0 if a signal stopped the node
 * @throws StopError if the node failed to start or stopped on its own
 */
async function serve(command: Command, context: CliContext): Promise<number> {
  const { withParent } = command.opts<{ readonly withParent?: boolean }>()
  // Listen from the beginning, so that a signal during startup is not missed.
  using stop = stopSignal(context.signals, { withParent: withParent ?? false })
  const { config, warnings } = await configOf(command, context)
  // Log to the stream rather than the file descriptor, because the stream is flushed before the process exits. JSON
  // escapes only some control characters, so escape the rest.
  const hooks = { streamWrite: (line: string) => escapeText(line, context.stdout) }
  const logger = pino({ level: config.logLevel, base: { node: config.id }, hooks }, context.stdout)
  for (const warning of warnings) logger.warn(warning)
  const joining =
    config.join === undefined ? undefined : await openJoiner(config, loginOf(context.env), logger)
  const run = {
    config,
    context,
    logger,
    stop,
    withParent,
    joiner: joining?.joiner,
    joinCaller: joining?.caller,
  }
  try {
    for (;;) {
      const outcome = await runNode(run)
      if (outcome === 'stopped') return 0
      if (outcome === 'restart') continue
      if (config.selfRepair) {
        const repaired = setDataAside(outcome.error, config, joining!.joiner, logger)
        const result = await Promise.race([repaired, stop.received])
        if (result === true) continue
      }
      const error = await withCopiesNamed(outcome.error, config)
      logger.fatal({ err: error }, outcome.message)
      throw error
    }
  } finally {
    joining?.close()
  }
}

interface NodeRun {
  readonly config: NodeConfig
  readonly context: CliContext
  readonly logger: Logger
  readonly stop: StopSignal
  readonly withParent: boolean | undefined
  readonly joiner: Joiner | undefined
  readonly joinCaller: NodeOptions['joinCaller']
}

/** Starts the node, and resolves to the reason why it no longer runs. */
async function runNode(
  run: NodeRun,
): Promise<'stopped' | 'restart' | { readonly error: unknown; readonly message: string }> {
  const { config, context, joiner, logger, stop } = run
  let node: RunningNode | string
  try {
    const started = context.startNode(config, {
      logger,
      version: context.version,
      buildCommit: context.buildCommit,
      traces: true,
      join: joiner?.findCluster,
      joinCaller: run.joinCaller,
      controlNode: run.withParent ? nodeControlFromEnv(context.env) : undefined,
    })
    started.catch(() => {}) // reported below, unless the process exits first
    // Verifying large files can take minutes. It is safe to abandon the node during that time, because it has not
    // voted or acknowledged anything yet.
    node = await Promise.race([started, stop.received])
  } catch (error) {
    return { error, message: 'the node could not start' }
  }
  if (typeof node === 'string') {
    logger.info({ reason: node }, 'startup was interrupted')
    return 'stopped'
  }
  const { clientAddress, peerAddress, healthAddress } = node
  const { dataDir, memory: memoryLimitBytes, memorySource } = config
  const published = config.consoleAddresses?.get(config.id)
  const consoleUrl = published && `${config.tlsCert ? 'https' : 'http'}://${published}/console`
  logger.info(
    {
      consoleUrl,
      clientAddress,
      peerAddress,
      peerTransport: config.peerTransport,
      healthAddress,
      dataDir,
      memoryLimitBytes,
      memorySource,
      pid: process.pid,
    },
    'the node is up',
  )
  const restart = new Promise<undefined>((resolve) => {
    joiner?.join(node).then(
      (outcome) => outcome === 'restart' && resolve(undefined),
      (error: unknown) => logger.error({ err: error }, 'this node failed to join the cluster'),
    )
  })
  const reason = await Promise.race([
    node.stopped.then((error) => error ?? 'stopped'),
    stop.received,
    restart,
  ])
  if (reason === undefined) {
    logger.info('the cluster is already running without this node, which restarts to join it')
    await node.kill()
    return 'restart'
  }
  if (typeof reason !== 'string') return { error: reason, message: 'the node stopped unexpectedly' }
  joiner?.stop()
  await stopNode(node, reason, run)
  return 'stopped'
}

async function stopNode(node: RunningNode, reason: string, { config, logger, stop }: NodeRun): Promise<void> {
  const { drainMs, stopWaitMs } = config
  logger.info({ reason, ...(drainMs > 0 && { drainMs }) }, 'the node is stopping')
  // A second signal skips the waits for the other nodes and for load balancers.
  stop.onRepeat(() => void node.stop())
  const clock = systemClock({ keepAlive: true })
  await waitAtMost(clock, stopWaitMs + drainMs + STOP_GRACE_MS, node.stop())
  const stopError = await waitAtMost(clock, STOP_GRACE_MS, node.stopped)
  if (stopError) throw stopError
  logger.info('the node has stopped')
}
