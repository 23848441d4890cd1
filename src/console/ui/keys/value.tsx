import { useMemo, useState } from 'preact/hooks'
import type { Bytes } from '../../keys/types.ts'
import { arrayOf, textOf } from './bytes.ts'
import { CopyButton } from './copy.tsx'
import { type Format, formatOf, formatsOf, formatValue } from './formats.ts'
import { pluralize } from './labels.ts'

/** Values are shown this many characters at a time, because a browser takes seconds to lay out a megabyte. */
const CHUNK_LENGTH = 32 * 1024

/** Patterns whose first group captures a property name. */
const PROPERTY_NAMES: Partial<Record<Format, RegExp>> = {
  JSON: /(^ *"[^"\\\n]*(?:\\.[^"\\\n]*)*"):/m,
  YAML: /(^[ -]{0,80}[\w"][\w./"-]*):(?=\s)/m,
  Kubernetes: /(^\w[\w ]*):/m,
}

/** Displays a value in its detected format, or in one that the user selects. */
export function Value({ value, fileName }: { value: Bytes; fileName: string }) {
  const [chosen, setChosen] = useState<Format>()
  const [length, setLength] = useState(CHUNK_LENGTH)
  const format = useMemo(() => chosen ?? formatOf(value), [chosen, value])
  const shown = useMemo(() => formatValue(value, format), [value, format])
  const isBinary = useMemo(() => textOf(value) === undefined, [value])
  return (
    <>
      <div class="keys-bar">
        <ToggleGroup label="Show as" options={formatsOf(value)} chosen={format} onChoose={setChosen} />
        <span class="muted keys-grow">{pluralize(value.length, 'byte')}</span>
        <div class="keys-bar">
          <CopyButton value={value} isBinary={isBinary} />
          <button onClick={() => download(value, fileName)}>Download</button>
        </div>
      </div>
      {'problem' in shown ? (
        <p class="keys-empty">{shown.problem}</p>
      ) : value === '' ? (
        <p class="keys-empty">The value is empty.</p>
      ) : (
        <pre class="keys-value" data-format={format} tabIndex={0} role="region" aria-label="Value">
          {highlighted(shown.text.slice(0, length), PROPERTY_NAMES[format])}
        </pre>
      )}
      {format === 'Kubernetes' && (
        <p class="muted">
          Numbers, flags and managed fields are not shown. Use <code>kubectl get -o yaml</code> for the whole
          object.
        </p>
      )}
      {'text' in shown && shown.text.length > length && (
        <div class="keys-bar">
          <span class="muted">Showing the first {Math.ceil((99 * length) / shown.text.length)}%.</span>
          <button onClick={() => setLength(length + CHUNK_LENGTH)}>Show more</button>
        </div>
      )}
    </>
  )
}

function highlighted(text: string, names: RegExp | undefined) {
  if (names === undefined) return text
  return text.split(names).map((part, at) => (at % 2 === 0 ? part : <span class="keys-name">{part}:</span>))
}

function download(value: Bytes, fileName: string): void {
  const href = URL.createObjectURL(new Blob([arrayOf(value)], { type: 'application/octet-stream' }))
  Object.assign(document.createElement('a'), { href, download: fileName }).click()
  URL.revokeObjectURL(href)
}

/** A group of toggle buttons, one of which is selected. */
export function ToggleGroup<Option extends string>(props: {
  label: string
  options: readonly Option[]
  chosen: Option
  onChoose: (option: Option) => void
}) {
  return (
    <div class="keys-choice" role="group" aria-label={props.label}>
      {props.options.map((option) => (
        <button type="button" aria-pressed={option === props.chosen} onClick={() => props.onChoose(option)}>
          {option}
        </button>
      ))}
    </div>
  )
}
