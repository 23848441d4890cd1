import type { Logger } from 'pino'
import type { ImmediateLogin } from '../client/access/credentials.ts'
import { systemClock, waitAtMost } from '../common/clock.ts'
import { foundsOrJoins, type NodeConfig } from '../config/config.ts'
import { SETTINGS } from '../config/settings.ts'
import { ConfigurationError } from '../common/errors.ts'
import { type NodeOptions, type RunningNode, startNode as startServer } from './node.ts'
import { openJoiner } from './open-joiner.ts'

/** How long a start waits for a new node's role, in milliseconds. Copying a large store can take much longer. */
const JOIN_WAIT_MS = 30_000

export interface EmbeddedNodeOptions extends NodeOptions {
  /** A user with the root role. The `join` setting needs one if the cluster has access control. */
  readonly login?: ImmediateLogin | undefined
}

/** A node that `await using` stops. */
export interface EmbeddedNode extends RunningNode, AsyncDisposable {}

const OPTIONS: Readonly<Record<keyof EmbeddedNodeOptions, true>> = {
  logger: true,
  version: true,
  buildCommit: true,
  login: true,
  join: true,
  joinCaller: true,
  traces: true,
  controlNode: true,
  featureLevel: true,
  setV8Flag: true,
}

/**
 * Starts a node: verifies its data directory, opens its ports, and participates in its cluster. A new node with the
 * `join` setting first waits for its role in that cluster. After 30 seconds, it keeps trying in the background.
 *
 * @throws StopError if the configuration, the directory, the disk or the cluster prevents it. Its exit code identifies
 *   the cause.
 */
export async function startNode(config: NodeConfig, options: EmbeddedNodeOptions): Promise<EmbeddedNode> {
  checkArguments(config, options)
  const start = config.join === undefined || options.join !== undefined ? startServer : startAndJoin
  const node = await start(config, { ...options, logger: loggerOf(config, options.logger) })
  return { ...node, [Symbol.asyncDispose]: () => node.stop() }
}

function checkArguments(config: NodeConfig, options: EmbeddedNodeOptions): void {
  if (typeof config?.dataDir !== 'string')
    throw new ConfigurationError('The first argument of startNode() must be resolveConfig({ flags }).config.')
  if (typeof options?.logger?.warn !== 'function')
    throw new ConfigurationError('startNode() needs a pino logger: pass { logger, version }.')
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || value === null) continue
    if (Object.hasOwn(SETTINGS, name) && typeof value !== 'function')
      throw new ConfigurationError(`${name} is a setting: pass it as resolveConfig({ flags: { ${name} } }).`)
    // Applications may pass a larger object of their own.
    if (!Object.hasOwn(OPTIONS, name)) options.logger.warn(`startNode() has no option ${name}`)
  }
}

function loggerOf({ hasLogLevel, logLevel }: NodeConfig, logger: Logger): Logger {
  if (!hasLogLevel) return logger
  // The application's own lines keep their level.
  const child = logger.child({})
  child.level = logLevel
  return child
}

async function startAndJoin(config: NodeConfig, options: EmbeddedNodeOptions): Promise<RunningNode> {
  // These replace the running node with a new one, whereas the application holds on to the first.
  if (foundsOrJoins(config))
    throw new ConfigurationError('Only `balsa serve` supports selfRepair, and join together with peers.')
  const { logger, login } = options
  const joining = await openJoiner(config, login, logger)
  let node: RunningNode | undefined
  try {
    node = await startServer(config, { ...options, join: joining.joiner.findCluster })
    let failure: Error | undefined
    const stopped = node.stopped.then((reason) => {
      failure = reason
      joining.close()
    })
    const joined = joining.joiner.join(node).then(
      () => {},
      (error: Error) => {
        failure ??= error
        logger.error({ err: error }, 'this node failed to join the cluster')
      },
    )
    // A member must not wait, because the application may start the rest of the majority after it.
    if (node.isNew) await waitAtMost(systemClock(), JOIN_WAIT_MS, Promise.race([joined, stopped]))
    if (failure !== undefined) throw failure
    return node
  } catch (error) {
    joining.close()
    await node?.kill()
    throw error
  }
}
