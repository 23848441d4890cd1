import { scaleLinear, scaleLog } from 'd3-scale'
import { line } from 'd3-shape'

/** A line in a plot, with its points in drawing order. */
export interface Line {
  readonly name: string
  readonly points: readonly (readonly [x: number, y: number])[]
}

export interface PlotOptions {
  readonly title: string
  /** The axis labels, including units. */
  readonly x: string
  readonly y: string
  /** Uses a base-2 logarithmic x axis. Every x must be positive. */
  readonly logarithmicX?: boolean
}

const WIDTH = 720
const HEIGHT = 360
const LEFT = 80
const RIGHT = 190
const TOP = 40
const BOTTOM = 50
/** The Okabe-Ito palette, which is colorblind-safe. */
const COLORS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#000000']

/**
 * Renders a plot as one SVG element, with the y axis starting at 0.
 * @throws RangeError if there are no points
 */
export function linePlot(lines: readonly Line[], options: PlotOptions): string {
  const points = lines.flatMap(({ points }) => points)
  if (points.length === 0) throw new RangeError('no points')
  const xs = points.map(([x]) => x)
  const domain: [number, number] = [Math.min(...xs), Math.max(...xs)]
  const range: [number, number] = [LEFT, WIDTH - RIGHT]
  const x = options.logarithmicX ? scaleLog(domain, range).base(2) : scaleLinear(domain, range)
  const top = Math.max(...points.map(([, y]) => y)) || 1
  const y = scaleLinear([0, top], [HEIGHT - BOTTOM, TOP]).nice()
  const path = line<readonly [number, number]>(
    (point) => x(point[0]),
    (point) => y(point[1]),
  ).digits(1)

  const xTicks = options.logarithmicX ? [...new Set(xs)] : x.ticks(8)
  const parts = [
    text(LEFT, 20, options.title, 'font-weight="bold"'),
    text((LEFT + WIDTH - RIGHT) / 2, HEIGHT - 10, options.x, 'text-anchor="middle"'),
    text(
      0,
      0,
      options.y,
      `text-anchor="middle" transform="translate(14 ${(TOP + HEIGHT - BOTTOM) / 2}) rotate(-90)"`,
    ),
    ...y
      .ticks(5)
      .flatMap((tick) => [
        rule(LEFT, y(tick), WIDTH - RIGHT, y(tick), '#ddd'),
        text(LEFT - 8, y(tick) + 4, tick.toLocaleString('en-US'), 'text-anchor="end"'),
      ]),
    ...xTicks.map((tick) =>
      text(x(tick), HEIGHT - BOTTOM + 18, tick.toLocaleString('en-US'), 'text-anchor="middle"'),
    ),
    ...lines.flatMap(({ name, points }, i) => {
      const color = COLORS[i % COLORS.length]!
      // Once the colors run out, reuse them with dashed lines.
      const dashes = i < COLORS.length ? '' : ` stroke-dasharray="${2 + 4 * Math.floor(i / COLORS.length)} 4"`
      return [
        `<path d="${path(points) ?? ''}" fill="none" stroke="${color}" stroke-width="2"${dashes}/>`,
        ...points.map(
          (at) => `<circle cx="${round(x(at[0]))}" cy="${round(y(at[1]))}" r="3" fill="${color}"/>`,
        ),
        text(
          WIDTH - RIGHT + 12,
          TOP + 10 + 18 * i,
          i < COLORS.length ? name : `${name} (dashed)`,
          `fill="${color}"`,
        ),
      ]
    }),
  ]
  return (
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" width="${WIDTH}" ` +
    `height="${HEIGHT}" font-family="system-ui,sans-serif" font-size="12">${parts.join('')}</svg>`
  )
}

/** Stacks plots vertically in one SVG file. */
export function stackPlots(plots: readonly string[]): string {
  const size = `viewBox="0 0 ${WIDTH} ${plots.length * HEIGHT}" width="${WIDTH}" height="${plots.length * HEIGHT}"`
  const placed = plots.map((plot, i) => `<g transform="translate(0 ${i * HEIGHT})">${plot}</g>`)
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size}><rect width="100%" height="100%" fill="white"/>${placed.join('')}</svg>\n`
}

/** Escapes text for HTML and SVG. */
export function escapeHtml(plain: string): string {
  return plain.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)
}

export function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${round(x)}" y="${round(y)}" ${attributes}>${escapeHtml(content)}</text>`
}

export function rule(x1: number, y1: number, x2: number, y2: number, color: string, width = 1): string {
  const ends = `x1="${round(x1)}" y1="${round(y1)}" x2="${round(x2)}" y2="${round(y2)}"`
  return `<line ${ends} stroke="${color}" stroke-width="${width}"/>`
}

function round(value: number): number {
  return Math.round(value * 10) / 10
}
