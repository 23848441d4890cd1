import {
  checkEndpoints,
  checkFailFast,
  checkLimits,
  checkOptions,
  checkReadFrom,
  checkTimeout,
  type ClientOptions,
} from './calls/arguments.ts'
import type { Runtime } from './network/runtime.ts'
import { systemRuntime } from './network/system-runtime.ts'
import { Dispatcher } from './dispatch/dispatcher.ts'
import { RunningTasks } from './locks/exclusive.ts'
import { LeaseHolder } from './leases/leases.ts'
import { Requests } from './calls/requests.ts'
import { checkHooks } from './monitoring/hooks.ts'
import { Reporter } from './monitoring/reporter.ts'
import { Namespace } from './calls/namespace.ts'
import { Topology } from './search/topology.ts'
import { TopologyUpdater } from './search/updater.ts'
import { FollowedCluster } from './dispatch/followed-cluster.ts'
import { clientHeaders, dialTls, usesTls, type TlsOptions } from './access/credentials.ts'
import { OpenWatches } from './watches/watch.ts'
import { Updates } from './keys/updates.ts'
import { guardLearnedAddresses } from './dispatch/learned-addresses.ts'
import { renewingRuntime } from './access/renewing-runtime.ts'
import type { ClientDeps } from './deps.ts'
import type { ClientStack } from '../rpc/stack.ts'

const DEFAULT_TIMEOUT_MS = 5000

const CLIENT_OPTIONS = new Set<string>([
  'endpoints',
  'name',
  'timeoutMs',
  'limits',
  'readFrom',
  'waitForRateLimit',
  'waitForLookups',
  'failFast',
  'tls',
  'login',
  'logger',
  'hooks',
] satisfies (keyof ClientOptions)[])
const TLS_OPTIONS = new Set<string>(['ca', 'cert', 'key', 'serverName'] satisfies (keyof TlsOptions)[])
const LOGIN_OPTIONS = new Set(['user', 'password', 'token', 'tokenFile', 'getToken'])

/** Validates a client's options, and wires up its parts. Throws InvalidArgumentError. */
export function createDeps(options: ClientOptions, simulated?: Runtime, stack?: ClientStack): ClientDeps {
  const checked: Partial<ClientOptions> = checkOptions(options, CLIENT_OPTIONS) ?? {}
  const topology = new Topology(checkEndpoints(checked.endpoints))
  const tls = checkOptions(checked.tls, TLS_OPTIONS) ?? (usesTls(checked.endpoints!) ? {} : undefined)
  const login = checkOptions(checked.login, LOGIN_OPTIONS)
  const isRenewing = login !== undefined && ('tokenFile' in login || 'getToken' in login)
  const headers = clientHeaders(isRenewing ? undefined : login, checked.name)
  let runtime = simulated ?? systemRuntime(tls && dialTls(tls), headers, stack)
  runtime.useHeaders?.(headers)
  if (isRenewing) runtime = renewingRuntime(runtime, login, headers)
  const timeoutMs = checkTimeout(checked.timeoutMs ?? DEFAULT_TIMEOUT_MS)
  const limits = checkLimits(checked.limits)
  const cluster = new FollowedCluster(topology.configured, runtime.clock)
  runtime = guardLearnedAddresses(runtime, cluster, login !== undefined)
  const updater = new TopologyUpdater(cluster, topology, runtime)
  const reporter = new Reporter(checked.logger)
  const hooks = checkHooks(checked.hooks)
  const readFrom = checkReadFrom(checked.readFrom)
  const dispatcher = new Dispatcher(
    updater,
    runtime,
    reporter,
    hooks,
    readFrom,
    checked.waitForRateLimit === true,
    checked.waitForLookups === true,
  )
  const requests = new Requests(
    dispatcher,
    runtime.clock,
    timeoutMs,
    limits,
    checkFailFast(checked.failFast ?? false),
  )
  const leases = new LeaseHolder(cluster, requests, dispatcher, runtime.clock, runtime.renewal)
  const watches = new OpenWatches(updater, runtime, requests.withoutFailFast())
  const namespace = new Namespace(limits)
  return {
    topology,
    cluster,
    timeoutMs,
    namespace,
    runtime,
    reporter,
    requests,
    dispatcher,
    leases,
    watches,
    updates: new Updates(runtime, timeoutMs),
    tasks: new RunningTasks(),
  }
}
