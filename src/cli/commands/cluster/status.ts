import type { Command } from 'commander'
import type { ClusterStatus, NodeStatus } from '../../../client/admin/status.ts'
import { formatBytes } from '../../../common/format.ts'
import { remedyOf } from '../../../health/conditions.ts'
import { isRunning } from '../../../health/missing-status.ts'
import { conditionOf, problemsOf } from '../../../health/problems.ts'
import { archiveOf, followStatusOf } from '../../../health/progress.ts'
import { describeArchive, describeStandby, summaryOf } from '../../../health/summaries.ts'
import { oldestReleaseAt } from '../../../health/releases.ts'
import { accessAdvice } from '../../output/access-advice.ts'
import type { Invocation } from '../../context.ts'
import { ENDPOINTS_ADVICE, ExitCode } from '../../failure.ts'
import { type Column, columnsOf, healthCell, isNumeric, problemLines } from '../../output/node-table.ts'
import { createColors, type Colors, NO_COLORS, wrap } from '../../output/terminal.ts'
import { printTable, statusAfterLookups, withClient } from '../../with-client.ts'
import { formatBuild } from '../../build.ts'
import { formatTable } from '../../output/columns.ts'

/** A node that does not respond within this time is considered unreachable. */
const MAX_WAIT_MS = 2000

/** The output width when there is no terminal to report one. */
const DEFAULT_WIDTH = 80

/** `balsa status`: prints one row per node. Exits with 3 if there is no leader, or a second cluster. */
export function addStatus(program: Command, invocation: Invocation): void {
  const command = program
    .command('status')
    .description('show the status of all nodes; exits with 3 if there is no leader, or a second cluster')
    .option('--disk', 'show disk usage and free space for each node')
    .option('--memory', 'show what each node uses its memory for')
    .option('--wide', 'show all columns in one table, without wrapping lines')
  command.action(async ({ disk, memory, wide }: { disk?: true; memory?: true; wide?: true }) => {
    await withClient(command, invocation, async (call) => {
      const timeoutMs = Math.min(call.options.timeoutMs, MAX_WAIT_MS)
      const status = await statusAfterLookups(call, timeoutMs)
      const paint = createColors(invocation.context)
      const width = wide ? Infinity : invocation.context.stdout.columns || DEFAULT_WIDTH
      const details = [...(disk ? [diskColumns(status)] : []), ...(memory ? [memoryColumns(status)] : [])]
      const tables =
        details.length > 0
          ? details.flatMap((columns) => splitColumns(columns, width))
          : [statusColumns(status, width)]
      const lines = (notes: readonly string[], color: keyof Colors) =>
        notes.flatMap((note) => wrap(paint.plain(note), width)).map((line) => paint[color](line))
      const output = [
        ...tables.map((columns) => `${tableOf(columns, paint)}\n`),
        ...lines([...problemLines(status), ...endpointLines(status)], 'bad'),
        ...lines(
          [
            ...voterLines(status),
            ...remedies(status),
            ...upgradeLines(status),
            ...rollbackLines(status),
            ...fastWriteLines(status),
          ],
          'plain',
        ),
        ...lines(replicationLines(status), 'plain'),
        ...lines([summaryOf(status)], status.leader ? 'plain' : 'bad'),
      ]
      await printTable(call, status, output.join('\n'))
      return status.leader && status.strayEndpoints === undefined ? ExitCode.Ok : ExitCode.Unavailable
    })
  })
}

function tableOf(columns: readonly Column[], paint: Colors): string {
  const head = columns.map(({ title }) => title)
  const rows = columns[0]!.cells.map((_, row) => columns.map(({ cells }) => cells[row]!))
  return formatTable(head, rows, paint, new Set(head.filter(isNumeric)))
}

function fitsWidth(columns: readonly Column[], width: number): boolean {
  return tableOf(columns, NO_COLORS)
    .split('\n')
    .every((line) => line.length <= width)
}

/** Each node's role and health, plus as many other columns as fit, in order of usefulness. */
function statusColumns(status: ClusterStatus, width: number): Column[] {
  const all = columnsOf(status.nodes, {
    '': ({ id }) => (id === status.leader ? { text: '*', color: 'good' } : ''),
    node: ({ id }) => id || '?',
    role: ({ role }) => role,
    term: ({ term }) => term,
    commit: ({ commitIndex }) => commitIndex,
    applied: ({ lastApplied }) => lastApplied,
    last: ({ lastIndex }) => lastIndex,
    revision: ({ revision }) => revision,
    address: ({ clientAddress }) => clientAddress || null,
    health: healthCell,
    version: versionOf,
    transport: ({ peerTransport }) => peerTransport ?? null,
    'memory limit': ({ memoryLimit }) =>
      memoryLimit ? `${formatBytes(memoryLimit.bytes)} (${memoryLimit.source})` : null,
  })
  const only = (titles: readonly string[]) => all.filter(({ title }) => titles.includes(title))
  const shown = ['', 'node', 'role', 'health']
  const version = versionsOf(status).length > 1 || width === Infinity ? ['version'] : []
  const limit = width === Infinity && status.nodes.some((node) => node.memoryLimit) ? ['memory limit'] : []
  const transport = width === Infinity && status.nodes.some((node) => node.peerTransport) ? ['transport'] : []
  const details = ['address', 'revision', 'term', 'commit', 'last']
  for (const title of ['applied', ...version, ...details, ...transport, ...limit])
    if (fitsWidth(only([...shown, title]), width)) shown.push(title)
  return only(shown)
}

/** The number of free inodes is shown once it is below this. */
const FEW_INODES = 10_000

function diskColumns({ nodes }: ClusterStatus): Column[] {
  const bytes = (count: number | undefined) => (count === undefined ? null : formatBytes(count))
  return columnsOf(nodes, {
    node: ({ id }) => id || '?',
    'log entries': ({ disk, firstIndex, lastIndex }) => disk && `${firstIndex}–${lastIndex}`,
    log: ({ disk }) => bytes(disk?.logBytes),
    state: ({ disk }) => bytes(disk?.stateBytes),
    live: ({ disk }) => bytes(disk?.stateSpace?.liveBytes),
    history: ({ disk }) => bytes(disk?.stateSpace?.historyBytes),
    reclaimable: ({ disk }) => bytes(disk?.stateSpace?.reclaimableBytes),
    checkpoint: ({ disk, checkpointIndex }) => disk && checkpointIndex,
    age: ({ disk }) => disk && `${(disk.checkpointAgeMs / 1000).toFixed(1)} s`,
    compacted: ({ disk, compactedRevision }) => disk && compactedRevision,
    free: ({ disk }) => bytes(disk?.freeBytes),
    total: ({ disk }) => bytes(disk?.totalBytes),
    space: (node) => {
      const { disk } = node
      if (disk === null) return { text: isRunning(node) ? 'unknown' : 'unreachable', color: 'bad' }
      const { freeInodes = Infinity } = disk
      const inodes = freeInodes < FEW_INODES ? ` (${freeInodes} inodes free)` : ''
      return disk.lowOnSpace
        ? { text: `low: no writes${inodes}`, color: 'bad' }
        : { text: `ok${inodes}`, color: 'good' }
    },
  })
}

function memoryColumns({ nodes }: ClusterStatus): Column[] {
  const names = new Set(nodes.flatMap(({ memoryUse = [] }) => memoryUse.map(({ name }) => name)))
  const sizeOf = (name: string) => (node: NodeStatus) => {
    const part = node.memoryUse?.find((each) => each.name === name)
    return part === undefined ? null : formatBytes(part.bytes)
  }
  return columnsOf(nodes, {
    node: ({ id }) => id || '?',
    limit: ({ memoryLimit }) => (memoryLimit ? formatBytes(memoryLimit.bytes) : null),
    ...Object.fromEntries([...names].map((name) => [name, sizeOf(name)])),
  })
}

/** Splits the columns across as many tables as needed. Each table repeats the first column. */
function splitColumns([first, ...others]: readonly Column[], width: number): Column[][] {
  const tables: Column[][] = []
  for (const column of others) {
    const last = tables.at(-1)
    if (last !== undefined && fitsWidth([...last, column], width)) last.push(column)
    else tables.push([first!, column])
  }
  return tables
}

/** A line for each running node whose own endpoint has failed. */
function endpointLines({ nodes }: ClusterStatus): string[] {
  return nodes.flatMap(({ id, reportedBy, failure }) =>
    reportedBy && failure ? `${id} responds to ${reportedBy}, but not from here: ${failure.message}` : [],
  )
}

/** The remedies, listed once for all nodes with the same problem. The summary covers a missing leader. */
function remedies(status: ClusterStatus): Set<string> {
  const remedyFor = (node: NodeStatus): string | undefined => {
    const access = accessAdvice(node.failure)
    return access ?? (node.id === '' ? ENDPOINTS_ADVICE : remedyOf(conditionOf(node)))
  }
  const others = problemsOf(status).filter(({ kind }) => kind !== 'unreachable')
  return new Set([
    ...status.nodes.flatMap((node) => remedyFor(node) ?? []),
    ...others.flatMap(({ kind }) => remedyOf(kind) ?? []),
  ])
}

/** A line about a self-repairing cluster whose size differs from its settings, as after `kubectl scale`. */
function voterLines({ leader, nodes }: ClusterStatus): string[] {
  const { voters } = nodes.find(({ id }) => id === leader) ?? nodes.find((node) => node.voters) ?? {}
  if (voters === undefined) return []
  const { ids, configured } = voters
  const running = nodes.filter((node) => isRunning(node) && ids.includes(node.id)).length
  if (ids.length === configured && running === configured) return []
  const advice =
    ids.length > configured
      ? 'Raise --voters, or remove the extra nodes with `balsa members remove`.'
      : 'Start the missing nodes, or remove them and lower --voters.'
  const mismatch = `Size mismatch: --voters is ${configured}; the cluster has ${ids.length}, with ${running} running.`
  return [`${mismatch} ${advice} With Helm, change \`replicas\` instead of using \`kubectl scale\`.`]
}

/** One line each for the archive and the standby, if configured and not already listed as a problem. */
function replicationLines(status: ClusterStatus): string[] {
  const archive = archiveOf(status)
  const follow = followStatusOf(status)
  const listed = new Set(problemsOf(status).map(({ kind }) => kind))
  return [
    ...(archive && !listed.has('archive') ? [describeArchive(archive)] : []),
    ...(follow && !listed.has('standby') ? [describeStandby(follow)] : []),
  ]
}

function versionOf({ version, buildCommit }: NodeStatus): string | null {
  return version && formatBuild({ version, buildCommit })
}

function versionsOf({ nodes }: ClusterStatus): string[] {
  return [...new Set(nodes.flatMap((node) => versionOf(node) ?? []))]
}

function levelOf({ nodes }: ClusterStatus): number {
  return Math.max(0, ...nodes.map(({ featureLevel }) => featureLevel ?? 0))
}

/** A line about how far the cluster can be rolled back. */
function rollbackLines(status: ClusterStatus): string[] {
  const level = levelOf(status)
  const oldest = oldestReleaseAt(level)
  return oldest === undefined
    ? []
    : [`Oldest release that can run this cluster: ${oldest} (feature level ${level}).`]
}

/** A line about the upgrade in progress, if it is held or the nodes run different versions. */
function upgradeLines(status: ClusterStatus): string[] {
  const versions = versionsOf(status)
  const level = levelOf(status)
  const holding = status.nodes.filter(({ maxFeatureLevel }) => maxFeatureLevel).map(({ id }) => id)
  const passed = status.nodes
    .filter(({ maxFeatureLevel = Infinity }) => maxFeatureLevel < level)
    .map(({ id, maxFeatureLevel }) => `${maxFeatureLevel} on ${id}`)
  if (passed.length > 0)
    return [
      `The feature level is ${level}, and has already passed --max-feature-level (${passed.join(', ')}). ` +
        `It never goes down: remove the setting from ${holding.join(', ')}.`,
    ]
  if (holding.length > 0)
    return [
      `The feature level is ${level}, held by ${holding.join(', ')}. To finish the upgrade, remove --max-feature-level.`,
    ]
  if (versions.length < 2) return []
  return [
    `The nodes run different versions (${versions.join(', ')}), at feature level ${level}. Finish the upgrade, or roll it back.`,
  ]
}

/** A line about fast writes, if there have been any. */
function fastWriteLines({ nodes }: ClusterStatus): string[] {
  const total = { held: 0, refused: 0, pending: 0 }
  for (const { fastWrites } of nodes) {
    total.held += fastWrites?.held ?? 0
    total.refused += fastWrites?.refused ?? 0
    total.pending += fastWrites?.pending ?? 0
  }
  const { held, refused, pending } = total
  if (held + refused === 0) return []
  return [`Fast writes across all nodes: held ${held}, refused ${refused}, pending ${pending}.`]
}
