import { useState } from 'preact/hooks'
import {
  ACTIVITY_RETENTION_MS,
  type ActivityMetric,
  metricOf,
  formatMetric,
} from '../../../health/activity.ts'
import type { Sample } from '../../cluster/messages.ts'
import type { ClusterState } from './use-cluster.ts'
import { localTime } from '../keys/when.tsx'

const TITLES: Readonly<Record<ActivityMetric, string>> = Object.freeze({
  readsPerSecond: 'Reads per second',
  writesPerSecond: 'Writes per second',
  requestP50Micros: 'Request latency, median',
  requestP99Micros: 'Request latency, p99',
  failuresPerSecond: 'Failures per second',
  syncP99Micros: 'Log sync, p99',
  millicores: 'CPU',
  memoryBytes: 'Memory',
})

const MINUTE_MS = 60_000

/** A line is broken where a node has no samples for this long. */
const GAP_MS = 3500

/** The number of line styles in cluster.css. */
const LINE_STYLES = 7

/** Plots each metric with one line per node. Hovering over a point in time shows its values in all plots. */
export function Plots({ overview }: { readonly overview: ClusterState }) {
  // For a new cluster, a five-minute plot would be nearly empty.
  const [spanMs, setSpanMs] = useState(() =>
    [...overview.samples.values()].some(([first]) => first && overview.at - first.at > 2 * MINUTE_MS)
      ? ACTIVITY_RETENTION_MS
      : MINUTE_MS,
  )
  const [hoverAgeMs, onHover] = useState<number>()
  return (
    <>
      <div class="cluster-activity">
        <h2>Activity</h2>
        {hoverAgeMs !== undefined && <span class="muted">at {localTime(overview.at - hoverAgeMs)}</span>}
        <select
          aria-label="Time range"
          value={spanMs}
          onChange={(event) => setSpanMs(Number(event.currentTarget.value))}
        >
          <option value={MINUTE_MS}>Last minute</option>
          <option value={ACTIVITY_RETENTION_MS}>Last 5 minutes</option>
        </select>
      </div>
      <div class="cluster-plots">
        {(Object.keys(TITLES) as ActivityMetric[]).map((figure) => (
          <Plot {...{ figure, overview, spanMs, hoverAgeMs, onHover }} />
        ))}
      </div>
    </>
  )
}

/** Shows a node's line style. */
export function Swatch({ index }: { readonly index: number }) {
  return (
    <svg class="cluster-swatch" aria-hidden="true">
      <path class={lineClass(index)} d="M1 4h14" />
    </svg>
  )
}

function lineClass(index: number): string {
  return `cluster-line style-${index % LINE_STYLES}`
}

interface PlotProps {
  readonly figure: ActivityMetric
  readonly overview: ClusterState
  readonly spanMs: number
  readonly hoverAgeMs: number | undefined
  readonly onHover: (ageMs: number | undefined) => void
}

function Plot({ figure, overview, spanMs, hoverAgeMs, onHover }: PlotProps) {
  const series = [...overview.samples].map(([id, all]) => ({
    id,
    samples: all.filter(
      (sample) => sample.at >= overview.at - spanMs && metricOf(sample, figure) !== undefined,
    ),
  }))
  const values = series.flatMap(({ samples }) => samples.map((sample) => sample[figure]))
  const peak = values.length === 0 ? undefined : Math.max(...values)
  const top = peak === undefined ? undefined : axisMax(peak, figure)
  const x = (at: number) => (100 - (100 * (overview.at - at)) / spanMs).toFixed(2)
  const step = (sample: Sample, i: number, all: readonly Sample[]): string => {
    const coordinates = `${x(sample.at)} ${(100 - (100 * sample[figure]) / top!).toFixed(1)}`
    return i > 0 && sample.at - all[i - 1]!.at < GAP_MS ? `L${coordinates}` : `M${coordinates}h0`
  }
  const shownAt = overview.at - (hoverAgeMs ?? 0)
  const shown = (samples: readonly Sample[]) =>
    samples.findLast(({ at }) => at <= shownAt && shownAt - at < GAP_MS)
  return (
    <div class="card cluster-plot">
      <h3>{TITLES[figure]}</h3>
      <div class="cluster-axis">{top === undefined ? 'No data' : formatMetric(figure, top)}</div>
      <svg
        viewBox="0 0 100 100"
        preserveAspectRatio="none"
        role="img"
        aria-label={`${TITLES[figure]}: ${peak === undefined ? 'no data' : `peak ${formatMetric(figure, peak)}`}`}
        onPointerMove={({ clientX, currentTarget }) => {
          const { right, width } = currentTarget.getBoundingClientRect()
          onHover(((right - clientX) / width) * spanMs)
        }}
        onPointerLeave={() => onHover(undefined)}
      >
        <path class="cluster-grid" d="M0 0h100M0 50h100M0 100h100" />
        {series.map(({ samples }, index) => (
          <path class={lineClass(index)} d={samples.map(step).join('')} />
        ))}
        {hoverAgeMs !== undefined && <path class="cluster-pointer" d={`M${x(shownAt)} 0v100`} />}
      </svg>
      <div class="cluster-axis" aria-hidden="true">
        <span>{spanMs / MINUTE_MS} min ago</span>
        <span>now</span>
      </div>
      <ul>
        {series.map(({ id, samples }, index) => (
          <li>
            <span class="muted">
              <Swatch index={index} /> {id}
            </span>{' '}
            {formatMetric(figure, shown(samples)?.[figure])}
          </li>
        ))}
      </ul>
    </div>
  )
}

/** Rounds up to a convenient axis maximum. */
function axisMax(peak: number, figure: ActivityMetric): number {
  const min = Math.max(peak, 10)
  if (figure === 'memoryBytes') return 2 ** Math.ceil(Math.log2(min))
  const power = 10 ** Math.floor(Math.log10(min))
  return power * [1, 2, 3, 5, 10].find((factor) => factor * power >= min)!
}
