import { LEGEND, renderEvent, renderNetwork, renderServers, type RenderOptions } from './render.ts'
import { fit, wrap, type Paint } from './text.ts'
import type { Frame } from './recorder.ts'

/** A recorded run of a script. */
export interface Recording {
  /** The name of the script. */
  readonly name: string
  readonly frames: readonly Frame[]
}

interface Size {
  readonly width: number
  readonly height: number
}

const KEYS = 'space/enter/→ next   ←/backspace back   g start   G end   q quit'
const MIN_LOG_ROWS = 3
const MAX_VISIBLE_MESSAGES = 4

/** Renders all steps in order, as lines. */
export function renderAll({ name, frames }: Recording, width: number, paint: Paint): string[] {
  const options: RenderOptions = { width, logRows: Infinity, paint }
  const lines = [...wrap(`${name}: ${frames.length} steps`, width), ...wrap(LEGEND, width)]
  for (const [index, frame] of frames.entries()) {
    const previous = frames[index - 1]
    const title = `── ${index + 1}/${frames.length} `
    lines.push('', paint('bold', title.padEnd(width, '─')))
    if (frame.comment !== previous?.comment) lines.push(...renderComment(frame, options))
    lines.push(...renderEvent(frame, options), '')
    lines.push(...renderServers(frame, previous, options), ...renderNetwork(frame, options))
  }
  return lines
}

/** Renders one step as exactly `height` lines, dropping the least important parts if they do not fit. */
export function renderScreen({ name, frames }: Recording, index: number, size: Size, paint: Paint): string[] {
  const { width, height } = size
  const frame = frames[index]!
  const previous = frames[index - 1]
  const all: RenderOptions = { width, logRows: Infinity, paint }
  const header = paint('inverse', fit(` ${name}   step ${index + 1} of ${frames.length}`, width))
  const footer = paint('dim', fit(index + 1 === frames.length ? `the end.   ${KEYS}` : KEYS, width).trimEnd())
  const network = renderNetwork(frame, all, MAX_VISIBLE_MESSAGES)
  const comment = frame.comment === '' ? [] : ['', ...renderComment(frame, all)]
  const legend = wrap(LEGEND, width).map((line) => paint('dim', line))

  const minTableHeight = renderServers(frame, previous, { ...all, logRows: MIN_LOG_ROWS }).length
  let eventLines = ['', ...renderEvent(frame, all)]
  for (
    let maxLines = frame.narration.length - 1;
    maxLines > 0 && minTableHeight + eventLines.length > height - 2;
    maxLines--
  ) {
    eventLines = ['', ...renderEvent(frame, all, maxLines)]
  }
  const availableRows = height - 2 - eventLines.length
  const maxLogLength = Math.max(MIN_LOG_ROWS, ...frame.servers.map(({ entries }) => entries.length))
  let table = renderServers(frame, previous, all)
  for (let logRows = maxLogLength; table.length > availableRows && logRows > MIN_LOG_ROWS; logRows--) {
    table = renderServers(frame, previous, { ...all, logRows: logRows - 1 })
  }
  const body = [...table]
  const fits = (lines: readonly string[]): boolean => body.length + lines.length <= availableRows
  if (fits(network)) body.push(...network)
  body.push(...eventLines)
  for (const extra of [comment, legend]) if (body.length + extra.length <= height - 2) body.push(...extra)
  const shown = body.slice(0, Math.max(0, height - 2))
  const blank = Array<string>(Math.max(0, height - 2 - shown.length)).fill('')
  return [header, ...shown, ...blank, footer].slice(-height)
}

function renderComment({ comment }: Frame, { width, paint }: RenderOptions): string[] {
  return wrap(comment, width).map((line) => paint('dim', line))
}
