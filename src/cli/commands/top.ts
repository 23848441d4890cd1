import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import type { ClusterStatus, NodeStatus } from '../../client/status.ts'
import { type ActivityMetric, metricOf, formatBytes, formatMetric, summaryOf } from '../../overview.ts'
import { type CliContext, writeRaw, type Invocation, print } from '../context.ts'
import { ExitCode } from '../failure.ts'
import { type Column, columnsOf, healthCell, isNumeric, problemLines } from '../node-table.ts'
import { stopSignal } from '../signals.ts'
import { type Cell, createColors, type Colors, wrap } from '../terminal.ts'
import { type Call, withClient } from '../with-client.ts'

const REFRESH_MS = 1000

/** Escape sequences that enter and leave the alternate screen, with the cursor hidden and line wrapping off. */
const ENTER_SCREEN = '\u001b[?1049h\u001b[?25l\u001b[?7l'
const LEAVE_SCREEN = '\u001b[?7h\u001b[?25h\u001b[?1049l'

/** The keys that quit: q, Ctrl-C and Ctrl-D. */
const QUIT_KEYS = ['q', '\u0003', '\u0004'] as const

/** Seconds of history kept for the plots: enough for a wide terminal. */
const HISTORY_SECONDS = 300

/** `balsa top`: shows the nodes and their load, refreshed every second. */
export function addTop(program: Command, invocation: Invocation): void {
  const command = program
    .command('top')
    .description('show live load for each node; refreshes every second until you press q or Ctrl-C')
    .option('--once', 'print once and exit; exits with 3 if there is no leader')
  command.action(async ({ once }: { once?: true }) => {
    const { context } = invocation
    const { stdout } = context
    await withClient(command, invocation, async (call) => {
      const { options } = call
      const pollStatus = statusPoller(call)
      const controller = new AbortController()
      using stop = stopSignal(context.signals)
      void stop.received.then(() => controller.abort())
      const isLive = stdout.isTTY === true && !options.json && !once && context.env.TERM !== 'dumb'
      // The interactive shell keeps the keyboard for its next line, and turns Ctrl-C into a signal.
      const quit = context.shellClient ? undefined : () => controller.abort()
      using screen = isLive ? openScreen(context, quit) : undefined
      const hint = `Press ${quit ? 'q' : 'Ctrl-C'} to quit.`
      const paint = createColors(context)
      const history: ClusterStatus[] = []
      while (!controller.signal.aborted && !stdout.destroyed) {
        const next = performance.now() + REFRESH_MS
        const status = await pollStatus()
        if (history.push(status) > HISTORY_SECONDS) history.shift()
        const width = stdout.columns || (isLive ? 80 : Infinity)
        const lines = overview(status, width, paint)
        if (screen) await screen.show([...lines, '', ...plots(history, width, paint), '', hint])
        else if (options.json) await print(stdout, `${JSON.stringify(status)}\n`)
        else await (stdout.isTTY ? writeRaw : print)(stdout, `${lines.join('\n')}\n${once ? '' : '\n'}`)
        if (once) return status.leader ? ExitCode.Ok : ExitCode.Unavailable
        await sleep(Math.max(0, next - performance.now()), undefined, { signal: controller.signal }).catch(
          () => {},
        )
      }
      return ExitCode.Ok
    })
  })
}

/**
 * Returns a function that polls the status. If all endpoints are down, it falls back to the other members that they
 * last reported.
 */
function statusPoller({ client, options, invocation }: Call): () => Promise<ClusterStatus> {
  const { tls, login, name, isTimeoutGiven } = options
  const timeoutMs = isTimeoutGiven ? options.timeoutMs : REFRESH_MS
  let members: string[] = []
  return async () => {
    const status = await client.status({ timeoutMs })
    if (status.nodes.some(({ reachable }) => reachable)) {
      members = status.nodes.flatMap(({ clientAddress }) => clientAddress || [])
      return status
    }
    if (members.every((address) => options.endpoints.includes(address))) return status
    await using fallbackClient = await invocation.context.connect({
      endpoints: members,
      timeoutMs,
      tls,
      login,
      name,
    })
    return await fallbackClient.status({ timeoutMs })
  }
}

/** Takes over the terminal, and the keyboard too if `quit` is given. Restores both when disposed. */
function openScreen({ stdin, stdout }: CliContext, quit: (() => void) | undefined) {
  const onKeypress = (keys: Buffer): void => {
    if (QUIT_KEYS.some((key) => keys.includes(key))) quit?.()
  }
  const keyboard = quit && stdin.isTTY ? stdin : undefined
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
    ...rowsOf(columnsThatFit(columns(status), width), paint),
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

function widthOf({ title, cells }: Column): number {
  return Math.max(title.length, ...cells.map((cell) => (typeof cell === 'string' ? cell : cell.text).length))
}

function columnsThatFit(all: readonly Column[], width: number): Column[] {
  let used = -GAP.length
  return all.filter((column, i) => (used += GAP.length + widthOf(column)) <= width || i === 0)
}

/** Draws a borderless table, because borders would take up the space of two columns. */
function rowsOf(shown: readonly Column[], paint: Colors): string[] {
  const painted = shown.map((column) => {
    const cells: Cell[] = [{ text: column.title, color: 'strong' }, ...column.cells]
    return cells.map((cell) => {
      const { text, color } = typeof cell === 'string' ? ({ text: cell, color: 'plain' } as const) : cell
      return paint[color](text[isNumeric(column.title) ? 'padStart' : 'padEnd'](widthOf(column)))
    })
  })
  return painted[0]!.map((_, row) => painted.map((cells) => cells[row]).join(GAP))
}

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
