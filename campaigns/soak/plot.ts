import type { NodeState, Span, Timeline } from './timeline.ts'

const [WIDTH, LEFT, RIGHT, TOP, CHART, ROW] = [760, 60, 20, 40, 110, 20]

/** The width of the buckets in which writes are counted. */
const BAR_MS = 500

const COLORS: Readonly<Record<NodeState, string>> = Object.freeze({
  leader: '#1b4f82',
  voter: '#7fb0dc',
  learner: '#cfe3c0',
  down: '#c0392b',
})

/** Renders a timeline as a chart: acknowledged writes on top, and one row per node below. */
export function plot(title: string, { spans, writes }: Pick<Timeline, 'spans' | 'writes'>): string {
  const endMs = writes.at(-1)?.atMs ?? 1
  const x = (ms: number): number => LEFT + (ms / endMs) * (WIDTH - LEFT - RIGHT)
  const ids = [...new Set(spans.map(({ id }) => id))]
  const rowsTop = TOP + CHART + 34
  const bottom = rowsTop + ids.length * ROW
  const step = [5, 10, 20, 30, 60, 120, 300].find((seconds) => endMs / 1000 / seconds <= 10) ?? 600
  const ticks = Array.from({ length: Math.floor(endMs / 1000 / step) + 1 }, (_, i) => i * step)
  const keys = Object.entries(COLORS).map(
    ([state, color], i) =>
      rect(LEFT + 90 * i, bottom + 30, 12, 12, color) + text(LEFT + 17 + 90 * i, bottom + 40, state),
  )
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 50}" font-family="sans-serif" font-size="12">`,
    rect(0, 0, WIDTH, bottom + 50, '#fff'),
    text(LEFT, 20, title, 'font-weight="bold"'),
    ...ticks.map(
      (seconds) =>
        rect(x(seconds * 1000), TOP, 1, bottom - TOP, '#ddd') +
        text(x(seconds * 1000), bottom + 16, `${seconds} s`, 'text-anchor="middle"'),
    ),
    ...bars(writes, x),
    ...ids.map((id, row) => text(LEFT - 8, rowsTop + row * ROW + 13, id, 'text-anchor="end"')),
    ...spans.map((span) => bar(span, rowsTop + ids.indexOf(span.id) * ROW, x)),
    ...keys,
    '</svg>',
    '',
  ].join('\n')
}

function bars(writes: Timeline['writes'], x: (ms: number) => number): string[] {
  const counts: number[] = []
  for (const [i, { atMs, total }] of writes.entries()) {
    const place = Math.floor(atMs / BAR_MS)
    counts[place] = (counts[place] ?? 0) + total - (writes[i - 1]?.total ?? 0)
  }
  const most = Math.max(1, ...counts)
  const perSecond = Math.round((most * 1000) / BAR_MS)
  return [
    text(LEFT + 4, TOP + 10, `acknowledged writes, at most ${perSecond} a second`, 'fill="#666"'),
    ...counts.map((count, place) => {
      const height = (count / most) * (CHART - 16)
      return rect(x(place * BAR_MS), TOP + CHART - height, x(BAR_MS) - LEFT - 0.5, height, '#888')
    }),
  ]
}

function bar({ state, fromMs, toMs }: Span, top: number, x: (ms: number) => number): string {
  // Even a brief outage must be visible.
  return rect(
    x(fromMs),
    top + 2,
    Math.max(state === 'down' ? 2 : 0.5, x(toMs) - x(fromMs)),
    ROW - 4,
    COLORS[state],
  )
}

function rect(x: number, y: number, width: number, height: number, color: string): string {
  const [left, top, across, down] = [x, y, width, height].map((each) => Number(each.toFixed(1)))
  return `<rect x="${left}" y="${top}" width="${across}" height="${down}" fill="${color}"/>`
}

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" ${attributes}>${content}</text>`
}
