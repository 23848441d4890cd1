import { fit, wrap, type Color, type Paint } from './text.ts'
import type { ServerState, EntryView } from './server-state.ts'
import type { Frame } from './recorder.ts'

export interface RenderOptions {
  /** The line width in characters. */
  readonly width: number
  /** The maximum number of log rows in the table. Longer logs show only their last entries. */
  readonly logRows: number
  readonly paint: Paint
}

const LABEL_WIDTH = 11
/** Fits the longest value, `preCandidate`, and the change marker before it. */
const MIN_COLUMN_WIDTH = 13
const MAX_COLUMN_WIDTH = 26
const MAX_VALUES = 3
/** At this width and above, rules appear next to the event instead of below it. */
const SIDE_BY_SIDE_WIDTH = 100

const MARKS: Readonly<Record<EntryView['state'], string>> = {
  'in memory': '~',
  'on disk': '.',
  committed: 'c',
  applied: 'a',
}

const COLORS: Readonly<Record<EntryView['state'], Color>> = {
  'in memory': 'dim',
  'on disk': 'yellow',
  committed: 'cyan',
  applied: 'green',
}

/** Explains the markers in front of entries and fields. */
export const LEGEND =
  'log: ~ in memory, . on disk, c committed, a applied; then the term and the command. * changed in this step'

/** Renders one column per server, wrapping into several tables if they do not fit the width. */
export function renderServers(frame: Frame, previous: Frame | undefined, options: RenderOptions): string[] {
  const { servers } = frame
  const maxColumns = Math.max(1, Math.floor((options.width - LABEL_WIDTH) / MIN_COLUMN_WIDTH))
  const tables = Math.ceil(servers.length / maxColumns)
  const columns = Math.ceil(servers.length / tables)
  const width = Math.min(MAX_COLUMN_WIDTH, Math.floor((options.width - LABEL_WIDTH) / columns))
  const lines: string[] = []
  for (let from = 0; from < servers.length; from += columns) {
    if (from > 0) lines.push('')
    lines.push(...renderTable(frame, previous, { ...options, width }, from, from + columns))
  }
  return lines
}

function renderTable(
  frame: Frame,
  previous: Frame | undefined,
  { width, logRows, paint }: RenderOptions,
  from: number,
  to: number,
): string[] {
  const servers = frame.servers.slice(from, to)
  const columns = servers.map((server, at) => {
    const cells = columnOf(server, frame, logRows)
    const before = previous?.servers[from + at]
    // Rows may have moved, so compare each with its previous text by row id, not by position.
    const previousText =
      before && new Map(columnOf(before, previous, Infinity).map(({ row, text }) => [row, text]))
    return cells.map((cell) => ({
      ...cell,
      changed: previousText !== undefined && cell.text !== (previousText.get(cell.row) ?? ''),
    }))
  })
  const header = servers.map(({ id }) => ` ${fit(id, width - 1)}`)
  const lines = [paint('bold', `${' '.repeat(LABEL_WIDTH)}${header.join('')}`.trimEnd())]
  for (const [at, { label }] of columns[0]!.entries()) {
    const cells = columns.map((column) => {
      const { text, changed, color } = column[at]!
      const fitted = fit(text, width - 1)
      return changed ? `*${paint('bold', fitted)}` : ` ${color === undefined ? fitted : paint(color, fitted)}`
    })
    lines.push(`${fit(label, LABEL_WIDTH)}${cells.join('')}`.trimEnd())
  }
  return lines
}

interface Cell {
  /** Identifies the row, regardless of its position. */
  readonly row: string
  readonly label: string
  readonly text: string
  readonly color?: Color
}

function columnOf(server: ServerState, frame: Frame, logRows: number): Cell[] {
  const { role, term, votedFor, leader, commitIndex, lastApplied, entries, values } = server
  const number = (value: number | undefined): string => (value === undefined ? '-' : String(value))
  const roleColor = role === 'leader' ? { color: 'green' as const } : {}
  return [
    { ...labeledRow('role'), text: role, ...roleColor },
    { ...labeledRow('term'), text: `${term}${votedFor === undefined ? '' : `, vote ${votedFor}`}` },
    { ...labeledRow('leader'), text: leader ?? (role === 'down' ? '-' : 'unknown') },
    { ...labeledRow('commitIndex'), text: number(commitIndex) },
    { ...labeledRow('lastApplied'), text: number(lastApplied) },
    { ...labeledRow('match<next'), text: progressOf(server, frame) },
    ...valueCells(values, frame),
    ...logCells(entries, logRange(frame), logRows),
  ]
}

function labeledRow(label: string): Pick<Cell, 'row' | 'label'> {
  return { row: label, label }
}

/** Returns this server's replication progress, as seen by the leader with the highest term. */
function progressOf({ id }: ServerState, { servers }: Frame): string {
  const leaders = servers.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term)
  const progress = leaders[0]?.followers.find((follower) => follower.id === id)
  if (progress === undefined) return ''
  return `${progress.matchIndex}<${progress.nextIndex}${progress.state === 'replicate' ? '' : ` ${progress.state}`}`
}

/** Renders the state machine with one key per row, showing only the last keys if there are many. */
function valueCells(values: readonly string[], { servers }: Frame): Cell[] {
  const maxCount = Math.max(1, ...servers.map((server) => server.values.length))
  const rows = Math.min(maxCount, MAX_VALUES)
  const shown = values.slice(-rows)
  return Array.from({ length: rows }, (_, at) => {
    const row = `value ${values.length - shown.length + at}`
    return { row, label: at === 0 ? 'values' : '', text: shown[at] ?? '' }
  })
}

/** Returns the lowest and highest index across all logs. */
function logRange({ servers }: Frame): { first: number; last: number } {
  const firsts = servers.flatMap(({ entries }) => entries[0]?.index ?? [])
  const lasts = servers.flatMap(({ entries }) => entries.at(-1)?.index ?? [])
  return { first: Math.min(...firsts), last: Math.max(0, ...lasts) }
}

/** Renders one entry per row, with indexes aligned across columns. */
function logCells(
  entries: readonly EntryView[],
  { first, last }: { first: number; last: number },
  logRows: number,
): Cell[] {
  const from = Math.max(first, last - logRows + 1)
  const cells: Cell[] = []
  for (let index = from; index <= last; index++) {
    const cell = {
      row: `entry ${index}`,
      label: `${index === from ? 'log' : '   '} ${String(index).padStart(4)}`,
    }
    const entry = entries.find((candidate) => candidate.index === index)
    if (entry === undefined) cells.push({ ...cell, text: '' })
    else
      cells.push({
        ...cell,
        text: `${MARKS[entry.state]}${entry.term} ${entry.text}`,
        color: COLORS[entry.state],
      })
  }
  return cells.length > 0 ? cells : [{ ...labeledRow('log'), text: '' }]
}

/** Renders an event with its rules next to it, or below it if both do not fit. */
export function renderEvent(frame: Frame, { width, paint }: RenderOptions, maxCount = Infinity): string[] {
  const { command, part, parts, rules } = frame
  const omitted = frame.narration.length - maxCount
  const shown =
    omitted <= 0 ? frame.narration : [...frame.narration.slice(0, maxCount), `… and ${omitted} more`]
  const eventLines = [
    ...(command === '' ? [] : [`> ${command}${parts > 1 ? `  (${part} of ${parts})` : ''}`]),
    ...shown.map((line) => `  ${line}`),
  ]
  const ruleLines = rules.map(({ section, text }) => `${section} ${text}`)
  if (width < SIDE_BY_SIDE_WIDTH) {
    return [
      ...eventLines.flatMap((line) => wrap(line, width, '    ')),
      ...ruleLines.flatMap((line) => wrap(line, width, '   ')).map((line) => paint('cyan', line)),
    ]
  }
  const half = Math.floor((width - 3) / 2)
  const left = eventLines.flatMap((line) => wrap(line, half, '    '))
  const right = ruleLines.flatMap((line) => wrap(line, half, '   '))
  return Array.from({ length: Math.max(left.length, right.length) }, (_, row) => {
    const rule = right[row] === undefined ? '' : ` │ ${paint('cyan', right[row])}`
    return `${(left[row] ?? '').padEnd(half)}${rule}`.trimEnd()
  })
}

/** Renders the messages in flight. */
export function renderNetwork({ network }: Frame, { width }: RenderOptions, maxCount = Infinity): string[] {
  if (network.length === 0) return ['in flight: none']
  const shown = network.slice(0, maxCount)
  const more = network.length > shown.length ? [`  … and ${network.length - shown.length} more`] : []
  return ['in flight:', ...shown.flatMap((message) => wrap(`  ${message}`, width, '      ')), ...more]
}
