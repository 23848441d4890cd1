import type { Model, Operation } from './types.ts'

const LANE_HEIGHT = 52
const BAR_HEIGHT = 38
const TOP = 34
const CHARACTER_WIDTH = 7.3
const BAR_PADDING = 12
const MAX_LABEL_LENGTH = 48
const POINT_RADIUS = 8

interface Diagram<State, Input, Output> {
  /** The state before the first operation. */
  readonly start: State
  readonly operations: readonly Operation<Input, Output>[]
  /** The operations to highlight. */
  readonly emphasized: ReadonlySet<Operation<Input, Output>>
  readonly order: readonly Operation<Input, Output>[]
  readonly blocked: Operation<Input, Output>
}

/**
 * Draws a timeline as SVG. Each operation is a bar in its client's rows, colored by kind. The longest legal order is
 * a line through numbered points, and a marker shows where no legal order remains. The enclosing page provides the
 * styles.
 */
export function renderSvg<State, Input, Output>(
  model: Model<State, Input, Output>,
  diagram: Diagram<State, Input, Output>,
): string {
  const labelOf = (operation: Operation): string =>
    truncate(model.describe(operation.input as Input, operation.output as Output | undefined))
  const layout = layOut(
    diagram.operations,
    (each) => labelOf(each).length * CHARACTER_WIDTH + 2 * BAR_PADDING,
  )
  const margin =
    Math.max(...layout.clients.map(({ process }) => `client ${process}`.length)) * CHARACTER_WIDTH + 24
  const width = margin + layout.width
  const height = TOP + layout.lanes * LANE_HEIGHT + 12
  const drawn = layout.bars.map((bar) => {
    const { input, output } = bar.operation as Operation<Input, Output>
    return drawBar(bar, labelOf(bar.operation), model.kind(input), {
      isEmphasized: diagram.emphasized.has(bar.operation as Operation<Input, Output>),
      isBlocked: bar.operation === diagram.blocked,
      title: `${model.describe(input, output)} — client ${bar.operation.process}, ${describeTimes(bar.operation)}`,
    })
  })
  const order = drawOrder(model, layout, diagram, height - TOP)
  return [
    `<svg width="${width}" height="${height}" role="img">`,
    ...drawRows(layout, margin),
    `<g transform="translate(${margin},${TOP})">`,
    // Lines are drawn beneath the labels, and points on top of them.
    ...drawn.map(({ bar }) => bar),
    ...order.lines,
    ...drawn.map(({ label }) => label),
    ...order.points,
    '</g></svg>',
  ].join('\n')
}

/** Escapes text for HTML and SVG. */
export function escapeHtml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)
}

function drawRows(layout: Layout, margin: number): string[] {
  return layout.clients.flatMap(({ process, lane, lanes }, index) => {
    const top = TOP + lane * LANE_HEIGHT
    const height = lanes * LANE_HEIGHT
    const shade = `<rect class="row${index % 2}" x="0" y="${top}" width="100%" height="${height}"/>`
    const name = escapeHtml(`client ${process}`)
    return [shade, `<text class="client" x="${margin - 12}" y="${top + height / 2 + 4}">${name}</text>`]
  })
}

function drawBar(
  { operation, lane, left, right }: Bar,
  text: string,
  kind: string,
  options: { readonly isEmphasized: boolean; readonly isBlocked: boolean; readonly title: string },
): { bar: string; label: string } {
  const top = lane * LANE_HEIGHT + (LANE_HEIGHT - BAR_HEIGHT) / 2
  const classes = [
    kind,
    ...(options.isEmphasized ? [] : ['faint']),
    ...(options.isBlocked ? ['blocked'] : []),
    ...(isOpen(operation) ? ['open'] : []),
  ]
  const title = `<title>${escapeHtml(options.title)}</title>`
  const group = (name: string, content: string): string =>
    `<g class="${name} ${classes.join(' ')}">${title}${content}</g>`
  const box = `x="${left}" y="${top}" width="${right - left}" height="${BAR_HEIGHT}" rx="6"`
  return {
    bar: group('bar', `<rect ${box}/>`),
    label: group('label', `<text x="${left + BAR_PADDING}" y="${top + 15}">${escapeHtml(text)}</text>`),
  }
}

function drawOrder<State, Input, Output>(
  model: Model<State, Input, Output>,
  layout: Layout,
  { start, order, blocked }: Diagram<State, Input, Output>,
  height: number,
): { lines: string[]; points: string[] } {
  const barOf = new Map(layout.bars.map((bar) => [bar.operation, bar]))
  const placed = order.flatMap((operation, index) => {
    const bar = barOf.get(operation)
    return bar ? [{ operation, bar, number: index + 1 }] : []
  })
  const xs = placePoints(placed.map(({ bar }) => bar))
  const ys = placed.map(({ bar }) => pointY(bar))
  const states = statesAlong(model, start, order)
  const line = xs.map((x, index) => `${round(x)},${ys[index]}`).join(' ')
  const points = placed.map(({ number, operation }, index) => {
    const state = states[number - 1]
    const title = `${number}. ${model.describe(operation.input, operation.output)}${state ? `: ${state}` : ''}`
    const at = `cx="${round(xs[index]!)}" cy="${ys[index]}" r="${POINT_RADIUS}"`
    const text = `<text x="${round(xs[index]!)}" y="${ys[index]! + 3.5}">${number}</text>`
    return `<g class="point"><title>${escapeHtml(title)}</title><circle ${at}/>${text}</g>`
  })
  const end = barOf.get(blocked)
  const lines = [`<polyline class="order" points="${line}"/>`]
  if (!end) return { lines, points }
  return {
    lines: [...lines, ...drawEnd(end, xs.at(-1), ys.at(-1), height)],
    points: [...points, drawCross(end)],
  }
}

/** Marks where no legal order remains: at the return of the operation that cannot be linearized. */
function drawEnd(bar: Bar, x: number | undefined, y: number | undefined, height: number): string[] {
  const at = bar.right
  return [
    `<line class="end" x1="${at}" x2="${at}" y1="-8" y2="${height - 12}"/>`,
    `<text class="end" x="${at}" y="-14">no legal order</text>`,
    ...(x === undefined
      ? []
      : [`<line class="search" x1="${round(x)}" y1="${y}" x2="${at}" y2="${pointY(bar)}"/>`]),
  ]
}

function drawCross(bar: Bar): string {
  const middle = pointY(bar)
  const cross = `M${bar.right - 5},${middle - 5}l10,10m0,-10l-10,10`
  const circle = `<circle cx="${bar.right}" cy="${middle}" r="${POINT_RADIUS + 2}"/>`
  return `<g class="cross">${circle}<path d="${cross}"/></g>`
}

/** Describes the state after each operation in an order. */
function statesAlong<State, Input, Output>(
  model: Model<State, Input, Output>,
  start: State,
  order: readonly Operation<Input, Output>[],
): string[] {
  const states: string[] = []
  let state: State | undefined = start
  for (const { input, output } of order) {
    state = model.step(state, input, output)
    if (state === undefined) break
    states.push(`the key ${model.describeState(state)}`)
  }
  return states
}

function pointY({ lane }: Bar): number {
  return lane * LANE_HEIGHT + (LANE_HEIGHT - BAR_HEIGHT) / 2 + 27
}

function describeTimes(operation: Operation): string {
  const start = operation.callTime ?? operation.call
  if (isOpen(operation)) return `called at ${round(start)}, outcome unknown`
  return `from ${round(start)} to ${round(operation.returnTime ?? operation.return)}`
}

function round(x: number): number {
  return Math.round(x * 1000) / 1000
}

function truncate(text: string): string {
  return text.length <= MAX_LABEL_LENGTH ? text : `${text.slice(0, MAX_LABEL_LENGTH - 1)}…`
}

/** The position of a bar in the timeline, in pixels. */
interface Bar {
  readonly operation: Operation
  readonly lane: number
  readonly left: number
  readonly right: number
}

/** The positions of all operations. Time runs left to right, and each client has one or more lanes. */
interface Layout {
  readonly bars: readonly Bar[]
  /** The clients from top to bottom, each with its first lane and number of lanes. */
  readonly clients: readonly {
    readonly process: number | string
    readonly lane: number
    readonly lanes: number
  }[]
  readonly lanes: number
  readonly width: number
}

/** The minimum distance between two events. */
const GAP = 18

const RIGHT_MARGIN = 60

/**
 * Lays out operations. Events keep their order and are spaced to fit the labels. On a real time scale most bars would
 * be too short to read, and only the order matters for linearizability.
 *
 * @param widthOf the width of an operation's label, in pixels
 */
export function layOut(operations: readonly Operation[], widthOf: (operation: Operation) => number): Layout {
  const events = operations.flatMap((operation) => [
    { operation, at: operation.call, isEnd: false },
    ...(isOpen(operation) ? [] : [{ operation, at: operation.return, isEnd: true }]),
  ])
  events.sort((a, b) => a.at - b.at || Number(a.isEnd) - Number(b.isEnd))
  const lefts = new Map<Operation, number>()
  const rights = new Map<Operation, number>()
  let x = 0
  for (const { operation, isEnd } of events) {
    x += GAP
    if (isEnd) x = Math.max(x, lefts.get(operation)! + widthOf(operation))
    ;(isEnd ? rights : lefts).set(operation, x)
  }
  for (const operation of operations) {
    if (isOpen(operation)) x = Math.max(x, lefts.get(operation)! + widthOf(operation))
  }
  const width = x + RIGHT_MARGIN
  const bars: Bar[] = []
  const clients: { process: number | string; lane: number; lanes: number }[] = []
  let lane = 0
  for (const process of new Set(operations.map((operation) => operation.process))) {
    const ends: number[] = []
    for (const operation of operations) {
      if (operation.process !== process) continue
      const left = lefts.get(operation)!
      const right = rights.get(operation) ?? width
      const free = ends.findIndex((end) => end < left)
      const slot = free < 0 ? ends.length : free
      ends[slot] = right
      bars.push({ operation, lane: lane + slot, left, right })
    }
    clients.push({ process, lane, lanes: ends.length })
    lane += ends.length
  }
  return { bars, clients, lanes: lane, width }
}

/**
 * Places the points of an order: one in each bar, never to the left of the previous one.
 *
 * @param bars the bars, in that order
 */
export function placePoints(bars: readonly Bar[]): number[] {
  const inset = GAP * 0.4
  const latest: number[] = []
  for (let index = bars.length - 1; index >= 0; index--) {
    latest[index] = Math.min(bars[index]!.right - inset, latest[index + 1] ?? Infinity)
  }
  const points: number[] = []
  bars.forEach(({ left }, index) => {
    const before = points[index - 1] ?? -Infinity
    points.push(Math.min(latest[index]!, Math.max(before + GAP, left + inset * 2)))
  })
  return points
}

/** True if the outcome is unknown, so the operation never returns. */
function isOpen({ output }: Operation): boolean {
  return output === undefined
}
