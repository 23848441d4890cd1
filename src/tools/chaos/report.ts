import { type CheckResult, type KvInput, type KvOutput, renderText } from '../check/index.ts'
import { escapeHtml } from '../check/render-svg.ts'
import { quantile, type Second } from './meter.ts'
import type { ChaosResult, ExpectationResult } from './result.ts'
import type { FaultSpan } from './injector.ts'
import { formatElapsed } from '../../common/format.ts'

interface ReportOptions {
  /** The checker's result, used to draw the timelines of violations. */
  readonly check?: CheckResult<unknown, KvInput, KvOutput> | undefined
}

const ROLES: readonly (readonly [role: string, label: string])[] = Object.freeze([
  ['leader', 'leader'],
  ['follower', 'follower'],
  ['candidate', 'candidate'],
  ['unreachable', 'unreachable'],
])

/** Renders a run as a self-contained HTML page with the result, the timeline and the details. */
export function renderChaosReport(result: ChaosResult, { check }: ReportOptions = {}): string {
  const { verdict, name, nodes, durationMs, seed, problems } = result
  const title = verdict === 'ok' ? 'ok' : `${problems.length} problem${problems.length === 1 ? '' : 's'}`
  return [
    '<!doctype html>',
    '<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">',
    `<title>balsa chaos: ${escapeHtml(name)}</title><style>${STYLE}</style></head><body>`,
    `<header><h1>${escapeHtml(name)} <span class="verdict ${verdict}">${title}</span></h1>`,
    `<p>${nodes.length} nodes (${nodes.map(escapeHtml).join(', ')}), ${formatElapsed(durationMs)}, seed ${seed}</p></header>`,
    `<div class="tiles">${tiles(result).join('')}</div>`,
    problems.length > 0 ? problemSection(result, check) : '',
    `<section><h2>Timeline</h2>${legend()}${renderCharts(result)}</section>`,
    result.expectations.length > 0 ? expectationSection(result.expectations) : '',
    guaranteeSection(result),
    faultSection(result),
    '</body></html>',
  ].join('\n')
}

function tiles({ operations, seconds: perSecond, gaps, faults, terms }: ChaosResult): string[] {
  const busy = perSecond.map(({ ok }) => ok).filter((ok) => ok > 0)
  const median =
    quantile(
      busy.sort((a, b) => a - b),
      0.5,
    ) ?? 0
  const longest = Math.max(0, ...gaps.map(({ fromMs, toMs }) => toMs - fromMs))
  const tile = (value: string, label: string) => `<div><b>${value}</b><span>${label}</span></div>`
  return [
    tile(formatCount(operations.ok), 'operations succeeded'),
    tile(formatCount(operations.failed), 'operations failed'),
    tile(formatCount(operations.unknown), 'outcome unknown'),
    tile(`${median}/s`, 'median throughput, excluding outages'),
    tile(longest === 0 ? '–' : formatElapsed(longest), 'longest outage'),
    tile(formatCount(faults.length), 'faults'),
    tile(formatCount(terms), 'terms with a leader'),
  ]
}

function legend(): string {
  const roles = ROLES.map(([role, label]) => `<span><i class="role ${role}"></i>${label}</span>`)
  return `<div class="legend">${roles.join('')}<span><i class="band"></i>fault</span></div>`
}

function problemSection({ problems }: ChaosResult, check: ReportOptions['check']): string {
  const items = problems.map(({ kind, text }) => {
    const [first = '', ...more] = text.split('\n')
    const rest = more.join('\n').trim()
    const body = rest === '' ? `<p>${escapeHtml(first)}</p>` : `<pre>${escapeHtml(text)}</pre>`
    return `<li><b>${kind}</b>${body}</li>`
  })
  const isShown = check === undefined || problems.some(({ kind }) => kind === 'not-linearizable')
  const checkOutput = isShown ? '' : `<pre>${escapeHtml(renderText(check))}</pre>`
  return `<section class="bad"><h2>Problems</h2><ul>${items.join('')}</ul>${checkOutput}</section>`
}

function expectationSection(expectations: readonly ExpectationResult[]): string {
  const rows = expectations.map(({ text, atMs, tookMs, wrong }) => {
    const found = wrong === undefined ? `met after ${formatElapsed(tookMs)}` : escapeHtml(wrong)
    const mark = wrong === undefined ? '<td class="yes">✔</td>' : '<td class="no">✖</td>'
    return `<tr>${mark}<td class="num">${formatElapsed(atMs)}</td><td>${escapeHtml(text)}</td><td>${found}</td></tr>`
  })
  return (
    '<section><h2>Expectations</h2><table><tr><th></th><th class="num">at</th><th>expected</th><th>result</th></tr>' +
    `${rows.join('')}</table></section>`
  )
}

/** The guarantees, and how each was checked. */
function guaranteeSection({ checked, unique, terms, loggedTerms, stateHash, problems }: ChaosResult): string {
  const broken = (...kinds: string[]) => problems.some(({ kind }) => kinds.includes(kind))
  const row = (isBroken: boolean, guarantee: string, evidence: string) =>
    `<tr><td class="${isBroken ? 'no">✖' : 'yes">✔'}</td><td>${guarantee}</td><td>${evidence}</td></tr>`
  const { operations, keys } = checked
  return [
    '<section><h2>Guarantees</h2><table>',
    row(
      broken('not-linearizable', 'undecided'),
      'Every operation takes effect atomically',
      `${formatCount(operations)} operations on ${formatCount(keys)} keys, checked for linearizability: ${checked.verdict}`,
    ),
    row(
      broken('lost'),
      'No acknowledged write is lost',
      `read back ${formatCount(unique.acknowledged)} keys, each written once and acknowledged`,
    ),
    row(
      broken('applied-twice', 'undead'),
      'Writes are applied at most once, and failed writes never',
      `checked the versions of those keys, plus ${formatCount(unique.unknown)} with an unknown outcome and ${formatCount(unique.failed)} that failed`,
    ),
    row(
      broken('two-leaders'),
      'Each term has at most one leader',
      `polled every node ten times per second and read all logs; ${formatCount(terms)} terms had a leader, ` +
        `${formatCount(loggedTerms)} of them found in a log`,
    ),
    row(
      broken('replicas-differ', 'not-settled'),
      'All nodes converge to the same state',
      `state hash ${stateHash === null ? 'did not converge' : `<code>${escapeHtml(stateHash.slice(0, 16))}…</code>`}`,
    ),
    row(
      broken('died'),
      'No node exits unexpectedly',
      'every node that was not killed or stopped responded after healing',
    ),
    '</table></section>',
  ].join('\n')
}

function faultSection({ faults, skipped }: ChaosResult): string {
  const rows = [...faults]
    .sort((a, b) => a.fromMs - b.fromMs)
    .map(
      ({ fromMs, toMs, label }) =>
        `<tr><td class="num">${formatElapsed(fromMs)}</td><td class="num">${formatElapsed(toMs - fromMs)}</td><td>${escapeHtml(label)}</td></tr>`,
    )
  const skippedNote =
    skipped > 0 ? `<p class="small">Steps skipped because they could not be executed: ${skipped}</p>` : ''
  return (
    `<section><details><summary>${faults.length} faults</summary><table><tr><th class="num">at</th><th class="num">duration</th>` +
    `<th>fault</th></tr>${rows.join('')}</table>${skippedNote}</details></section>`
  )
}

function formatCount(value: number): string {
  return value.toLocaleString('en')
}

/** Positions and sizes in pixels. */
const LEFT = 92
const RIGHT = 18
const MIN_WIDTH = 1120
/** The horizontal scale of a long run. The chart then scrolls. */
const PIXELS_PER_SECOND = 6
const PLOT_HEIGHT = 110
const GAP = 34
const ROLE_ROW = 22
const FAULT_ROW = 20
const TOP = 10
const AXIS = 26
/** Keeps short faults visible. */
const MIN_BAR_WIDTH = 3

/** All charts share this time axis. */
interface Canvas {
  readonly parts: string[]
  readonly width: number
  x(milliseconds: number): number
}

/**
 * Draws the timeline as SVG: throughput, latency, each node's role, and the faults. Each fault is also a band across
 * all charts, so its effects are easy to see.
 */
function renderCharts(result: ChaosResult): string {
  const { durationMs, seconds: perSecond, nodes, faults, healedMs } = result
  const width = Math.max(MIN_WIDTH, LEFT + RIGHT + (durationMs / 1000) * PIXELS_PER_SECOND)
  const x = (milliseconds: number) =>
    LEFT + (Math.min(milliseconds, durationMs) / durationMs) * (width - LEFT - RIGHT)
  const canvas: Canvas = { parts: [], width, x }
  const lanes = lanesOf(faults)
  const throughputTop = TOP + 16
  const latencyTop = throughputTop + PLOT_HEIGHT + GAP
  const rolesTop = latencyTop + PLOT_HEIGHT + GAP
  const faultsTop = rolesTop + nodes.length * ROLE_ROW + GAP
  const bottom = faultsTop + Math.max(1, lanes.length) * FAULT_ROW
  for (const { fromMs, toMs } of faults) {
    const left = x(fromMs)
    const size = `width="${round(Math.max(MIN_BAR_WIDTH, x(toMs) - left))}" height="${bottom - TOP}"`
    canvas.parts.push(`<rect class="band" x="${round(left)}" y="${TOP}" ${size}/>`)
  }
  drawThroughput(canvas, perSecond, throughputTop)
  drawLatency(canvas, perSecond, latencyTop)
  drawRoles(canvas, result, rolesTop)
  drawFaults(canvas, lanes, faultsTop)
  drawAxis(canvas, durationMs, bottom)
  const healed = round(x(healedMs))
  canvas.parts.push(
    `<line class="healed" x1="${healed}" x2="${healed}" y1="${TOP}" y2="${bottom}"><title>all faults removed</title></line>`,
  )
  const height = bottom + AXIS
  return `<div class="picture"><svg width="${round(width)}" height="${height}" viewBox="0 0 ${round(width)} ${height}">${canvas.parts.join('\n')}</svg></div>`
}

function drawThroughput(canvas: Canvas, perSecond: readonly Second[], top: number): void {
  const maxValue = niceCeiling(
    Math.max(1, ...perSecond.map(({ ok, failed, unknown }) => ok + failed + unknown)),
  )
  const y = (value: number) => top + PLOT_HEIGHT - (value / maxValue) * PLOT_HEIGHT
  drawScale(canvas, 'throughput', 'operations per second', top, [0, maxValue / 2, maxValue], y)
  for (const [index, { ok, failed, unknown }] of perSecond.entries()) {
    const left = canvas.x(index * 1000)
    const barWidth = Math.max(1, canvas.x((index + 1) * 1000) - left - 1)
    const title = `<title>second ${index + 1}: ${ok} ok, ${failed} failed, ${unknown} unknown</title>`
    const bar = (from: number, to: number, kind: string) =>
      from === to
        ? ''
        : `<rect class="${kind}" x="${round(left)}" y="${round(y(to))}" width="${round(barWidth)}" height="${round(y(from) - y(to))}"/>`
    canvas.parts.push(
      `<g>${title}${bar(0, ok, 'ok')}${bar(ok, ok + failed, 'failed')}${bar(ok + failed, ok + failed + unknown, 'unknown')}</g>`,
    )
  }
}

/** Uses a logarithmic scale, because on a linear one a single second without a leader would flatten the rest. */
function drawLatency(canvas: Canvas, perSecond: readonly Second[], top: number): void {
  const values = perSecond.flatMap(({ p50, p99 }) => [p50, p99]).filter((value) => value !== null)
  const lowest = 10 ** Math.floor(Math.log10(Math.max(0.1, Math.min(...values, 1))))
  const highest = 10 ** Math.ceil(Math.log10(Math.max(...values, lowest * 10)))
  const decades = Math.log10(highest / lowest)
  const y = (value: number) =>
    top + PLOT_HEIGHT - (Math.log10(Math.max(value, lowest) / lowest) / decades) * PLOT_HEIGHT
  const ticks = Array.from({ length: Math.round(decades) + 1 }, (_, power) => lowest * 10 ** power)
  drawScale(canvas, 'latency', 'ms', top, ticks, y)
  for (const kind of ['p99', 'p50'] as const) {
    for (const run of runsOf(perSecond.map((second) => second[kind]))) {
      const points = run.map(([index, value]) => `${round(canvas.x(index * 1000 + 500))},${round(y(value))}`)
      // A single second is drawn as a point.
      const drawn = points.length === 1 ? [points[0], points[0]] : points
      canvas.parts.push(`<polyline class="${kind}" points="${drawn.join(' ')}"/>`)
    }
  }
  const right = canvas.width - RIGHT
  canvas.parts.push(
    `<text class="key" x="${right}" y="${top - 6}"><tspan class="p50">p50</tspan> <tspan class="p99">p99</tspan></text>`,
  )
}

function drawRoles(canvas: Canvas, { nodes, roles }: ChaosResult, top: number): void {
  canvas.parts.push(`<text class="title" x="${LEFT}" y="${top - 8}">node roles</text>`)
  for (const [row, id] of nodes.entries()) {
    const y = top + row * ROLE_ROW
    canvas.parts.push(`<text class="name" x="${LEFT - 10}" y="${y + 14}">${escapeHtml(id)}</text>`)
    for (const { role, term, fromMs, toMs } of roles.filter((span) => span.id === id)) {
      const left = canvas.x(fromMs)
      const size = `width="${round(Math.max(1, canvas.x(toMs) - left))}" height="${ROLE_ROW - 6}"`
      const kind = role === 'preCandidate' ? 'candidate' : role
      const title = `<title>${escapeHtml(id)}: ${role}${term > 0 ? `, term ${term}` : ''}, ${formatElapsed(fromMs)} to ${formatElapsed(toMs)}</title>`
      canvas.parts.push(`<rect class="role ${kind}" x="${round(left)}" y="${y + 2}" ${size}>${title}</rect>`)
      if (role === 'leader' && canvas.x(toMs) - left > 30) {
        canvas.parts.push(`<text class="term" x="${round(left + 5)}" y="${y + 14}">${term}</text>`)
      }
    }
  }
}

function drawFaults(canvas: Canvas, lanes: readonly (readonly FaultSpan[])[], top: number): void {
  canvas.parts.push(`<text class="title" x="${LEFT}" y="${top - 8}">faults</text>`)
  for (const [row, lane] of lanes.entries()) {
    const y = top + row * FAULT_ROW
    for (const [index, { label, kind, fromMs, toMs }] of lane.entries()) {
      const left = canvas.x(fromMs)
      const title = `<title>${escapeHtml(label)}, ${formatElapsed(fromMs)} to ${formatElapsed(toMs)}</title>`
      const barWidth = Math.max(MIN_BAR_WIDTH, canvas.x(toMs) - left)
      canvas.parts.push(
        `<rect class="fault ${kind}" x="${round(left)}" y="${y + 2}" width="${round(barWidth)}" height="${FAULT_ROW - 5}" rx="2">${title}</rect>`,
      )
      // The text may extend beyond its bar, up to the next bar in this lane.
      const next = lane[index + 1]
      const room = (next === undefined ? canvas.width - RIGHT : canvas.x(next.fromMs)) - left - 8
      const fits = Math.floor(room / 6.2)
      if (fits >= 4) {
        const text = label.length > fits ? `${label.slice(0, fits - 1)}…` : label
        canvas.parts.push(
          `<text class="label" x="${round(left + 4)}" y="${y + 13}">${escapeHtml(text)}</text>`,
        )
      }
    }
  }
}

function drawAxis(canvas: Canvas, durationMs: number, y: number): void {
  const steps = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800].map((step) => step * 1000)
  const step = steps.find((each) => canvas.x(each) - canvas.x(0) >= 60) ?? 3_600_000
  for (let at = 0; at <= durationMs; at += step) {
    const x = round(canvas.x(at))
    canvas.parts.push(
      `<line class="tick" x1="${x}" x2="${x}" y1="${y}" y2="${y + 4}"/><text class="axis" x="${x}" y="${y + 18}">${axisTime(at)}</text>`,
    )
  }
}

function drawScale(
  canvas: Canvas,
  title: string,
  unit: string,
  top: number,
  ticks: readonly number[],
  y: (value: number) => number,
): void {
  const right = canvas.width - RIGHT
  canvas.parts.push(`<text class="title" x="${LEFT}" y="${top - 6}">${title}, ${unit}</text>`)
  for (const mark of ticks) {
    const at = round(y(mark))
    canvas.parts.push(
      `<line class="grid" x1="${LEFT}" x2="${right}" y1="${at}" y2="${at}"/><text class="name" x="${LEFT - 10}" y="${at + 4}">${mark.toLocaleString('en')}</text>`,
    )
  }
}

/** Assigns the faults to rows so that none overlap. */
function lanesOf(faults: readonly FaultSpan[]): FaultSpan[][] {
  const lanes: FaultSpan[][] = []
  for (const fault of [...faults].sort((a, b) => a.fromMs - b.fromMs)) {
    const free = lanes.find((lane) => lane.at(-1)!.toMs <= fault.fromMs)
    if (free) free.push(fault)
    else lanes.push([fault])
  }
  return lanes
}

/** Splits a list into runs of consecutive non-null values, each paired with its index. */
function runsOf(values: readonly (number | null)[]): [index: number, value: number][][] {
  const runs: [number, number][][] = [[]]
  for (const [index, value] of values.entries()) {
    if (value === null) runs.push([])
    else runs.at(-1)!.push([index, value])
  }
  return runs.filter((run) => run.length > 0)
}

/** Rounds up to a number that is easy to read and to halve. */
function niceCeiling(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value))
  return [1, 2, 4, 6, 8, 10].map((factor) => factor * power).find((candidate) => candidate >= value)!
}

function axisTime(milliseconds: number): string {
  const totalSeconds = Math.round(milliseconds / 1000)
  return totalSeconds < 60
    ? `${totalSeconds} s`
    : `${Math.floor(totalSeconds / 60)}:${String(totalSeconds % 60).padStart(2, '0')}`
}

function round(value: number): number {
  return Math.round(value * 10) / 10
}

/** The report's stylesheet, with light and dark themes. */
const STYLE = `
:root {
  color-scheme: light dark;
  --page: #fbfbfa; --ink: #22252a; --quiet: #6b7280; --line: #e3e4e1; --card: #ffffff;
  --bad: #c92a2a; --good: #2b8a3e; --band: #c92a2a;
  --ok: #7cb5e8; --failed: #e8590c; --unknown: #c08a00; --p50: #1c7ed6; --p99: #9c36b5;
  --leader: #2b8a3e; --follower: #c9d6df; --candidate: #f08c00; --away: #fff;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #16181b; --ink: #e6e7e9; --quiet: #9aa0a8; --line: #2d3136; --card: #1a1d20;
    --bad: #ff7b72; --good: #63c77e; --band: #ff7b72;
    --ok: #2f6ea6; --failed: #ff922b; --unknown: #fcc419; --p50: #74c0fc; --p99: #da77f2;
    --leader: #40a85f; --follower: #3d4a54; --candidate: #ffa94d; --away: #1a1d20;
  }
}
body { margin: 2rem auto; padding: 0 1.5rem; max-width: 1180px; background: var(--page); color: var(--ink);
  font: 15px/1.55 system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif; }
h1 { font-size: 1.5rem; margin: 0; } h2 { font-size: 1.15rem; margin: 0 0 .6rem; }
header p, .small { color: var(--quiet); margin: .3rem 0 0; }
code { font: .93em ui-monospace, "DejaVu Sans Mono", Menlo, monospace; }
pre { overflow-x: auto; font: .87em/1.45 ui-monospace, "DejaVu Sans Mono", Menlo, monospace; }
.verdict { font-size: .85rem; font-weight: 600; padding: .25em .8em; border-radius: 1em; color: #fff;
  vertical-align: middle; margin-left: .4em; }
.verdict.ok { background: #2b8a3e; } .verdict.violation { background: #c92a2a; }
.tiles { display: flex; flex-wrap: wrap; gap: .8rem; margin: 1.3rem 0; }
.tiles div { flex: 1 1 120px; background: var(--card); border: 1px solid var(--line); border-radius: 10px;
  padding: .7rem .9rem; }
.tiles b { display: block; font-size: 1.3rem; font-weight: 600; } .tiles span { color: var(--quiet); font-size: .85rem; }
section { margin: 1.2rem 0; padding: 1.1rem 1.3rem; background: var(--card); border: 1px solid var(--line);
  border-radius: 10px; }
section.bad { border-color: var(--bad); } section.bad b { color: var(--bad); }
table { border-collapse: collapse; width: 100%; font-size: .93rem; }
th { text-align: left; font-weight: 600; color: var(--quiet); }
td, th { padding: .35rem .7rem .35rem 0; border-bottom: 1px solid var(--line); vertical-align: top; }
tr:last-child td { border-bottom: 0; }
.num { text-align: right; white-space: nowrap; width: 4.5rem; padding-right: 1.2rem; }
.yes { color: var(--good); width: 1.5rem; } .no { color: var(--bad); width: 1.5rem; }
summary { cursor: pointer; font-weight: 600; } details table { margin-top: .8rem; }
.legend { display: flex; flex-wrap: wrap; gap: .3rem 1.3rem; font-size: .87rem; color: var(--quiet); margin-bottom: .8rem; }
.legend span { display: inline-flex; align-items: center; gap: .45rem; }
.legend i { width: 22px; height: 13px; border-radius: 3px; display: inline-block; }
i.leader { background: var(--leader); } i.follower { background: var(--follower); }
i.candidate { background: var(--candidate); }
i.unreachable { background: var(--away); outline: 1px dashed var(--quiet); outline-offset: -1px; }
i.band { background: color-mix(in srgb, var(--band) 18%, transparent); }
.picture { overflow-x: auto; }
svg { display: block; font: 11.5px system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif; }
.title { font-weight: 600; fill: var(--ink); } .name { text-anchor: end; fill: var(--quiet); }
.axis { text-anchor: middle; fill: var(--quiet); } .key { text-anchor: end; font-weight: 600; }
.grid, .tick { stroke: var(--line); }
rect.band { fill: var(--band); fill-opacity: .08; }
rect.ok { fill: var(--ok); } rect.failed { fill: var(--failed); } rect.unknown { fill: var(--unknown); }
polyline { fill: none; stroke-width: 1.8; stroke-linejoin: round; stroke-linecap: round; }
polyline.p50 { stroke: var(--p50); } polyline.p99 { stroke: var(--p99); }
tspan.p50 { fill: var(--p50); } tspan.p99 { fill: var(--p99); }
rect.leader { fill: var(--leader); } rect.follower { fill: var(--follower); } rect.candidate { fill: var(--candidate); }
rect.unreachable { fill: var(--away); stroke: var(--quiet); stroke-dasharray: 3 3; stroke-opacity: .7; }
.term { fill: #fff; font-size: 10.5px; font-weight: 600; }
rect.fault { fill: var(--band); fill-opacity: .35; } .label { fill: var(--ink); font-size: 11px; }
rect.fault.cut { fill: var(--p99); } rect.fault.slow { fill: var(--unknown); } rect.fault.pause { fill: var(--p50); }
.healed { stroke: var(--good); stroke-width: 1.5; stroke-dasharray: 2 3; }
`
