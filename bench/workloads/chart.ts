import { scaleLog } from 'd3-scale'
import { rule, text } from '../plot.ts'

const WIDTH = 720
const LEFT = 270
const RIGHT = 50
const TOP = 50
const ROW = 22

/** Ratios beyond these limits get a bar of the full length. */
const DOMAIN = [0.25, 4]

/** Draws one bar per workload, from a ratio of 1 to its own, with the highest ratio first. */
export function ratioChart(ratios: ReadonlyMap<string, number>, title: string): string {
  const rows = [...ratios].sort(([, one], [, other]) => other - one)
  const bottom = TOP + ROW * rows.length
  const x = scaleLog(DOMAIN, [LEFT, WIDTH - RIGHT]).clamp(true)
  const grid = [0.25, 0.5, 1, 2, 4].flatMap((tick) => [
    rule(x(tick), TOP, x(tick), bottom, tick === 1 ? '#000' : '#ddd'),
    text(x(tick), TOP - 6, `${tick}×`, 'text-anchor="middle"'),
  ])
  const bars = rows.flatMap(([name, ratio], i) => {
    const y = TOP + ROW * (i + 0.5)
    const isAhead = ratio >= 1
    const anchor = isAhead ? '' : 'text-anchor="end"'
    return [
      text(LEFT - 40, y + 4, name.replaceAll('`', ''), 'text-anchor="end"'),
      rule(x(1), y, x(ratio), y, isAhead ? '#0072b2' : '#d55e00', ROW - 8),
      text(x(ratio) + (isAhead ? 5 : -5), y + 4, ratio.toFixed(2), anchor),
    ]
  })
  const parts = [text(WIDTH / 2, 20, title, 'text-anchor="middle" font-weight="bold"'), ...grid, ...bars]
  return (
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 10}" width="${WIDTH}" ` +
    `font-family="system-ui,sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>\n` +
    `${parts.join('\n')}\n</svg>\n`
  )
}
