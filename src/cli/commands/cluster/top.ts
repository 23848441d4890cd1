import { setTimeout as sleep } from 'node:timers/promises'
import { type Command, Option } from 'commander'
import { fetchClientsReport } from '../../../client/admin/client-report.ts'
import { verifiedAddresses } from '../../../client/admin/member-addresses.ts'
import type { ClusterStatus, NodeStatus } from '../../../client/admin/status.ts'
import { BalsaError, TimeoutError, UnavailableError } from '../../../common/errors.ts'
import { formatBytes } from '../../../common/format.ts'
import { type ActivityMetric, metricOf, formatMetric } from '../../../health/activity.ts'
import { summaryOf } from '../../../health/summaries.ts'
import { clientsView, hotKeysView, type View } from '../../output/client-views.ts'
import { fitColumns } from '../../output/columns.ts'
import { type CliContext, writeRaw, type Invocation, print } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { type Column, columnsOf, healthCell, isNumeric, problemLines } from '../../output/node-table.ts'
import { stopSignal } from '../../signals.ts'
import { createColors, type Colors, wrap } from '../../output/terminal.ts'
import { type Call, withClient } from '../../with-client.ts'

const REFRESH_MS = 1000

/** Escape sequences that enter and leave the alternate screen, with the cursor hidden and line wrapping off. */
const ENTER_SCREEN = '\u001b[?1049h\u001b[?25l\u001b[?7l'
const LEAVE_SCREEN = '\u001b[?7h\u001b[?25h\u001b[?1049l'

/** The keys that quit: q, Ctrl-C and Ctrl-D. */
const QUIT_KEYS = ['q', '\u0003', '\u0004'] as const

/** Seconds of history kept for the plots: enough for a wide terminal. */
const HISTORY_SECONDS = 300

/** The values of `--by`, each with its shortcut key. */
const VIEW_KEYS = Object.freeze({ node: 'n', client: 'c', key: 'k', prefix: 'p' })

type ViewName = keyof typeof VIEW_KEYS

const VIEW_NAMES = Object.keys(VIEW_KEYS) as readonly ViewName[]

/** The number of clients, keys or prefixes shown if there is no screen to fill. */
const DEFAULT_ROWS = 20

/** The rows of the screen that a table's summary and titles, and the hint, take up. */
const FRAME_ROWS = 5

/** `balsa top`: shows the load by node, client, key or prefix, refreshed every second. */
export function addTop(program: Command, invocation: Invocation): void {
  const command = program
    .command('top')
    .description('show live load by node, client or key; refreshes every second until you press q or Ctrl-C')
    .addOption(
      new Option('--by <view>', 'what to list; press its first letter to switch')
        .choices(VIEW_NAMES)
        .default('node'),
    )
    .option('--once', 'print once and exit; by node, exits with 3 if there is no leader')
  command.action(({ by, once }: { by: ViewName; once?: true }) =>
    withClient(command, invocation, (call) => top(call, by, once === true)),
  )
}

async function top(call: Call, firstView: ViewName, once: boolean): Promise<number> {
  const { options } = call
  const { context } = call.invocation
  const { stdout } = context
  const pollStatus = statusPoller(call)
  let by = firstView
  let isStopped = false
  let pause = new AbortController()
  const quit = (): void => {
    isStopped = true
    pause.abort()
  }
  const onKeys = (keys: Buffer): void => {
    if (QUIT_KEYS.some((key) => keys.includes(key))) quit()
    const selected = VIEW_NAMES.find((name) => keys.includes(VIEW_KEYS[name])) ?? by
    if (selected !== by) pause.abort()
    by = selected
  }
  using stop = stopSignal(context.signals)
  void stop.received.then(quit)
  const isLive = stdout.isTTY === true && !options.json && !once && context.env.TERM !== 'dumb'
  // The interactive shell keeps the keyboard for its next line, and turns Ctrl-C into a signal.
  const hasKeyboard = !context.shellClient
  using screen = isLive ? openScreen(context, hasKeyboard ? onKeys : undefined) : undefined
  const hint = hasKeyboard
    ? 'Press n for nodes, c for clients, k for keys, p for prefixes, q to quit.'
    : 'Press Ctrl-C to quit.'
  const paint = createColors(context)
  const history: ClusterStatus[] = []
  let sampledAt = -Infinity
  while (!isStopped && !stdout.destroyed) {
    pause = new AbortController()
    const startedAt = performance.now()
    // The plots have one sample per second, even if a key refreshes the screen early.
    const isDue = startedAt >= sampledAt + REFRESH_MS / 2
    if (isDue) sampledAt = startedAt
    const rows = screen && stdout.rows ? Math.max(1, stdout.rows - FRAME_ROWS) : DEFAULT_ROWS
    const [status, usage] = await Promise.all([
      pollStatus(),
      by === 'node'
        ? undefined
        : pollUsage(call, by, rows, history.at(-1), pause.signal).catch((error: unknown) => {
            if (pause.signal.aborted && !once) return undefined
            if (once || !(error instanceof BalsaError)) throw error
            // An outage may pass, and on a screen the other views may still work.
            if (screen || error instanceof UnavailableError || error instanceof TimeoutError)
              return errorView(error)
            throw error
          }),
    ])
    if (isDue && history.push(status) > HISTORY_SECONDS) history.shift()
    if (pause.signal.aborted && !once) continue
    const width = stdout.columns || (isLive ? 80 : Infinity)
    const lines = usage ? usage.lines(width, paint) : overview(status, width, paint)
    if (screen) {
      const body = usage
        ? lines.slice(0, rows + FRAME_ROWS - 2)
        : [...lines, '', ...plots(history, width, paint)]
      await screen.show([...body, '', hint])
    } else if (options.json) await print(stdout, `${JSON.stringify(usage ? usage.json : status)}\n`)
    else await (stdout.isTTY ? writeRaw : print)(stdout, `${lines.join('\n')}\n${once ? '' : '\n'}`)
    if (once) return usage || status.leader ? ExitCode.Ok : ExitCode.Unavailable
    const leftMs = Math.max(0, startedAt + REFRESH_MS - performance.now())
    await sleep(leftMs, undefined, { signal: pause.signal }).catch(() => {})
  }
  return ExitCode.Ok
}

/** @param status the last one, whose members are tried if the endpoints are down */
async function pollUsage(
  { options }: Call,
  by: Exclude<ViewName, 'node'>,
  rows: number,
  status: ClusterStatus | undefined,
  signal: AbortSignal,
): Promise<View> {
  const fetchFrom = (endpoints: readonly string[]) =>
    fetchClientsReport(by === 'client' ? 0 : 1, { ...options, endpoints }, signal)
  const report = await fetchFrom(options.endpoints).catch(async (error: unknown) => {
    if (status === undefined || !(error instanceof UnavailableError)) throw error
    const untried = addressesIn(status).filter((address) => !options.endpoints.includes(address))
    const others = await verifiedAddresses(untried, status, options)
    if (others.length === 0) throw error
    return fetchFrom(others)
  })
  return by === 'client' ? clientsView(report, 'load', rows) : hotKeysView(report, by, rows)
}

function addressesIn(status: ClusterStatus | undefined): string[] {
  return status?.nodes.flatMap(({ clientAddress }) => clientAddress || []) ?? []
}

function errorView({ code, message }: BalsaError): View {
  return {
    json: { error: { code, message } },
    lines: (width, paint) => wrap(paint.plain(message), width).map((line) => paint.bad(line)),
  }
}

/**
 * Returns a function that polls the status. If all endpoints are down, it falls back to the other members that they
 * last reported.
 */
function statusPoller({ client, options, invocation }: Call): () => Promise<ClusterStatus> {
  const { tls, name, isTimeoutGiven } = options
  const timeoutMs = isTimeoutGiven ? options.timeoutMs : REFRESH_MS
  let lastSeen: ClusterStatus | undefined
  return async () => {
    const status = await client.status({ timeoutMs })
    if (status.nodes.some(({ reachable }) => reachable)) {
      lastSeen = status
      return status
    }
    const members = addressesIn(lastSeen)
    if (members.every((address) => options.endpoints.includes(address))) return status
    // From here, these addresses may lead to another cluster, so they get no login.
    await using fallbackClient = await invocation.context.connect({
      endpoints: members,
      timeoutMs,
      tls,
      name,
    })
    const found = await fallbackClient.status({ timeoutMs })
    return found.identity === lastSeen?.identity ? found : status
  }
}

/** Takes over the terminal, and the keyboard too if `onKeys` is given. Restores both when disposed. */
function openScreen({ stdin, stdout }: CliContext, onKeys: ((keys: Buffer) => void) | undefined) {
  const onKeypress = (keys: Buffer): void => onKeys?.(keys)
  const keyboard = onKeys && stdin.isTTY ? stdin : undefined
  keyboard?.setRawMode?.(true)
  keyboard?.on('data', onKeypress)
  stdout.write(ENTER_SCREEN)
  return {
    /** Overwrites line by line, because clearing the screen first would flicker. */
    show(lines: readonly string[]): Promise<void> {
      const rows = lines.slice(0, stdout.rows || undefined).map((line) => `\u001b[K${line}`)
      return writeRaw(stdout, `\u001b[H${rows.join('\n')}\u001b[J`)
    },
    [Symbol.dispose](): void {
      stdout.write(LEAVE_SCREEN)
      keyboard?.off('data', onKeypress).pause()
      keyboard?.setRawMode?.(false)
    },
  }
}

function overview(status: ClusterStatus, width: number, paint: Colors): string[] {
  const lines = (note: string, color: keyof Colors) =>
    wrap(paint.plain(note), width).map((line) => paint[color](line))
  return [
    ...lines(summaryOf(status), status.leader ? 'strong' : 'bad'),
    '',
    ...fitColumns(
      columns(status).map((column) => ({ ...column, isNumeric: isNumeric(column.title) })),
      width,
      paint,
    ),
    ...problemLines(status).flatMap((note) => lines(note, 'bad')),
  ]
}

/** The columns, in order of usefulness. */
function columns({ nodes }: ClusterStatus): Column[] {
  const figure = (name: ActivityMetric) => (node: NodeStatus) =>
    formatMetric(name, metricOf(node.activity, name))
  return columnsOf(nodes, {
    node: ({ id }) => id || '?',
    role: ({ role }) => role,
    health: healthCell,
    lag: ({ lag }) => lag ?? null,
    'reads/s': figure('readsPerSecond'),
    'writes/s': figure('writesPerSecond'),
    p99: figure('requestP99Micros'),
    cpu: figure('millicores'),
    memory: figure('memoryBytes'),
    disk: ({ disk }) => disk && formatBytes(disk.logBytes + disk.stateBytes),
    free: ({ disk }) => disk && formatBytes(disk.freeBytes),
    'failed/s': figure('failuresPerSecond'),
    'sync p99': figure('syncP99Micros'),
    applied: ({ lastApplied }) => lastApplied,
    revision: ({ revision }) => revision,
  })
}

const GAP = '  '

const PLOTTED = [
  ['reads/s', 'readsPerSecond'],
  ['writes/s', 'writesPerSecond'],
  ['p50', 'requestP50Micros'],
  ['p99', 'requestP99Micros'],
  ['sync p99', 'syncP99Micros'],
] as const

const BARS = '▁▂▃▄▅▆▇█'

/** Width of a plot's title, current value and peak, in characters. */
const LABELS_WIDTH = 34

/** Plots the load of whichever node was leader at the time, one character per second. */
function plots(history: readonly ClusterStatus[], width: number, paint: Colors): string[] {
  const leaders = history
    .slice(-Math.max(1, width - LABELS_WIDTH))
    .map(({ nodes, leader }) => nodes.find(({ id }) => id === leader))
  const lines = PLOTTED.map(([title, figure]) => {
    const values = leaders.map((node) => metricOf(node?.activity, figure))
    const peak = Math.max(...values.map((value) => value ?? 0))
    const bars = values.map((value) =>
      value === undefined ? ' ' : BARS[Math.ceil((value / (peak || 1)) * (BARS.length - 1))],
    )
    const numbers = [values.at(-1), values.some((value) => value !== undefined) ? peak : undefined].map(
      (value) => formatMetric(figure, value).padStart(10),
    )
    return `${title.padEnd(10)}${numbers.join('')}${GAP}${bars.join('')}`
  })
  return [paint.strong(`leader    ${'now'.padStart(10)}${'peak'.padStart(10)}`), ...lines]
}
