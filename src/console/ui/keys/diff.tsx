import { structuredPatch } from 'diff'
import { useMemo } from 'preact/hooks'
import type { Bytes } from '../../keys/types.ts'
import { textOf } from './bytes.ts'
import { formatValue, hexDump } from './formats.ts'
import { describeKubernetes, isKubernetes } from './kubernetes.ts'
import { pluralize } from './labels.ts'

/** Limits that keep the tab responsive: changed lines, and total characters. */
const MAX_CHANGED_LINES = 1000
const MAX_CHARACTERS = 100_000

/** A line diff of two values, with context. */
export function Diff({ before, after, label }: { before: Bytes; after: Bytes; label: string }) {
  const lines = useMemo(() => linesOf(before, after), [before, after])
  if (before === after) return <p class="keys-empty">The values are identical.</p>
  if (lines === undefined)
    return (
      <p class="keys-empty">
        The diff is too large to show: {pluralize(before.length, 'byte')} before,{' '}
        {pluralize(after.length, 'byte')} after.
      </p>
    )
  return (
    <>
      <pre class="keys-value keys-difference" tabIndex={0} role="region" aria-label={label}>
        {lines.map((line) => {
          const Line = line.startsWith('+') ? 'ins' : line.startsWith('-') ? 'del' : 'span'
          return <Line>{`${line[0]} ${line.slice(1)}`}</Line>
        })}
      </pre>
      {isKubernetes(before) && isKubernetes(after) && (
        <p class="muted">If an object's strings have changed, the diff omits its numbers and flags.</p>
      )}
    </>
  )
}

function linesOf(before: Bytes, after: Bytes): string[] | undefined {
  const [oldText = '', newText = ''] = comparable([before, after]).map((text) => text && `${text}\n`)
  const patch = structuredPatch('', '', oldText, newText, '', '', {
    context: 3,
    maxEditLength: MAX_CHANGED_LINES,
  })
  const lines = patch?.hunks.flatMap((hunk) => [
    ...(hunk.newStart > 1 ? [`⋯line ${hunk.newStart}`] : []),
    ...hunk.lines,
  ])
  return lines && lines.join('').length <= MAX_CHARACTERS ? lines : undefined
}

/** JSON and Kubernetes objects are formatted before diffing, unless that would hide the entire change. */
function comparable(values: Bytes[]): (string | undefined)[] {
  const objects = values.map((value) => value && describeKubernetes(value))
  if (!objects.includes(undefined) && objects[0] !== objects[1]) return objects
  const texts = values.map(textOf)
  if (texts.includes(undefined)) return values.map((value) => hexDump(value).slice(0, -1))
  const json = values.flatMap((value) => {
    const result = formatValue(value, value === '' ? 'Text' : 'JSON')
    return 'text' in result ? [result.text] : []
  })
  return json.length === 2 && json[0] !== json[1] ? json : texts
}
