import { Argument, type Command } from 'commander'
import { callLogLevel } from '../../../client/admin/log-level.ts'
import { verifiedAddresses } from '../../../client/admin/member-addresses.ts'
import type { ClusterStatus, NodeStatus } from '../../../client/admin/status.ts'
import { LOG_LEVELS } from '../../../config/settings.ts'
import { BalsaError, UnavailableError } from '../../../common/errors.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import type { GlobalOptions } from '../../global-options.ts'
import { printResult, statusAfterLookups, withClient } from '../../with-client.ts'

type NodeLevel = { readonly id: string; readonly endpoint: string } & (
  { readonly level: string; readonly previous: string } | { readonly error: string }
)

/**
 * `balsa log-level [LEVEL]`: shows or sets the log level of running nodes. Exits with 3 if any node does not respond.
 */
export function addLogLevel(program: Command, invocation: Invocation): void {
  const command = program
    .command('log-level')
    .description('show the log level of the nodes, or set it until they restart')
    .addArgument(new Argument('[level]', 'new log level').choices(LOG_LEVELS))
    .option('--node <id>', 'apply to this node only')
  command.action(async (level: string | undefined, { node }: { node?: string }) => {
    await withClient(command, invocation, async (call) => {
      const status = await statusAfterLookups(call)
      const all = status.nodes
      // If no node is reachable, their ids are unknown. Select them all, so that the user sees the cause.
      const isDown = !all.some(({ reachable }) => reachable)
      const selected = all.filter(({ id }) => node === undefined || id === node || isDown)
      if (selected.length === 0)
        throw new UsageError(`unknown node ${node}: expected one of ${all.map(({ id }) => id).join(', ')}`)
      const nodes = await Promise.all(selected.map((each) => queryNode(each, status, level, call.options)))
      await printResult(call, { nodes }, ...nodes.map(formatNodeLevel))
      return nodes.some((each) => 'error' in each) ? ExitCode.Unavailable : ExitCode.Ok
    })
  })
}

async function queryNode(
  node: NodeStatus,
  status: ClusterStatus,
  level: string | undefined,
  options: GlobalOptions,
): Promise<NodeLevel> {
  const { id, clientAddress: endpoint } = node
  if (!node.reachable) return { id, endpoint, error: node.health }
  try {
    return await callNode(node, status, level ?? '', options)
  } catch (error) {
    // Every node would reject these credentials, so fail the whole command.
    if (
      !(error instanceof BalsaError) ||
      error.code === 'UNAUTHENTICATED' ||
      error.code === 'PERMISSION_DENIED'
    )
      throw error
    const advice = error.code === 'INVALID_ARGUMENT' ? 'the node may be too old for this command: ' : ''
    return { id, endpoint, error: advice + error.message }
  }
}

/** Calls a node through the endpoints and, if they cannot relay the call, at its advertised address. */
async function callNode(
  { id, clientAddress, reportedBy }: NodeStatus,
  status: ClusterStatus,
  level: string,
  options: GlobalOptions,
): Promise<NodeLevel> {
  try {
    const endpoints = await verifiedAddresses(options.endpoints, status, options)
    const { endpoint, response } = await callLogLevel(
      { level, node: id, relay: true },
      { ...options, endpoints },
      reportedBy,
    )
    return { id, endpoint: reportedBy === undefined ? endpoint : clientAddress, ...response }
  } catch (error) {
    if (!(error instanceof UnavailableError)) throw error
    const endpoints = await verifiedAddresses([clientAddress], status, options)
    if (endpoints.length === 0)
      return {
        id,
        endpoint: clientAddress,
        error: `${error.message}; add an address of ${id} to --endpoints`,
      }
    const { endpoint, response } = await callLogLevel({ level, node: id }, { ...options, endpoints })
    return { id, endpoint, ...response }
  }
}

function formatNodeLevel(node: NodeLevel): string {
  const name = node.id || node.endpoint
  if ('error' in node) return `${name} failed (${node.error})`
  return node.level === node.previous
    ? `${name} ${node.level}`
    : `${name} ${node.level} (was ${node.previous})`
}
