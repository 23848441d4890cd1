import type { CheckResult, Operation, Violation } from './types.ts'

const MAX_LABEL_LENGTH = 44

/** If a window could not be shrunk, only this many of its last operations are shown. */
const MAX_OPERATIONS = 40

/** Renders the result of a check for a terminal: a summary line, then each violation's window as a timeline. */
export function renderText<State, Input, Output>(result: CheckResult<State, Input, Output>): string {
  const parts = [`${headline(result)}\n`]
  for (const violation of result.violations) {
    const { key, window, explanation } = violation
    const count = window.operations.length + window.context.length
    parts.push(
      `\nkey ${JSON.stringify(key)}: ${plural(count, 'operation')} of ${violation.history.length}\n\n`,
    )
    parts.push(timeline(violation, result.model), '\n', `${wrap(explanation, 100)}\n`)
  }
  if (result.undecided.length > 0) {
    const keys = result.undecided.map((key) => JSON.stringify(key)).join(', ')
    parts.push(`\nundecided (step limit reached): ${keys}\n`)
  }
  return parts.join('')
}

function headline(result: CheckResult): string {
  switch (result.verdict) {
    case 'linearizable':
      return `linearizable (${formatCounts(result)})`
    case 'violation':
      return `NOT linearizable: ${plural(result.violations.length, 'violation')} (${formatCounts(result)})`
    case 'undecided':
      return `undecided: step limit reached before all keys were decided (${formatCounts(result)})`
  }
}

/** Formats the number of operations, keys and steps. */
export function formatCounts({ operations, keys, steps }: CheckResult): string {
  return `${plural(operations, 'operation')}, ${plural(keys, 'key')}, ${plural(steps, 'step')}`
}

/**
 * One column per client, with time running down. Each operation is followed by its position in the longest legal
 * order.
 */
function timeline<State, Input, Output>(
  { window }: Violation<Input, Output>,
  model: CheckResult<State, Input, Output>['model'],
): string {
  const all = [...window.operations, ...window.context].sort((a, b) => a.call - b.call)
  const operations = all.slice(-MAX_OPERATIONS)
  const processes = [...new Set(operations.map(({ process }) => process))]
  const label = (operation: Operation<Input, Output>): string => {
    const description = model.describe(operation.input, operation.output)
    const position = window.order.indexOf(operation)
    const mark = operation === window.blocked ? ' ✗' : position >= 0 ? ` #${position + 1}` : ''
    const text =
      description.length > MAX_LABEL_LENGTH ? `${description.slice(0, MAX_LABEL_LENGTH - 1)}…` : description
    return (window.context.includes(operation) ? `(${text})` : text) + mark
  }
  const widths = processes.map((process) => {
    const clientOperations = operations.filter((operation) => operation.process === process)
    return (
      Math.max(
        `client ${process}`.length,
        ...clientOperations.map((operation) => label(operation).length + 2),
      ) + 2
    )
  })
  const rows = operations.flatMap((operation) => [
    { at: operation.call, isEnd: false, operation },
    ...(operation.output === undefined ? [] : [{ at: operation.return, isEnd: true, operation }]),
  ])
  rows.sort((a, b) => a.at - b.at || Number(a.isEnd) - Number(b.isEnd))
  const times = rows.map(({ at, isEnd, operation }) =>
    formatTime((isEnd ? operation.returnTime : operation.callTime) ?? at),
  )
  const margin = Math.max('time'.length, ...times.map((time) => time.length))
  const lines = [
    [
      'time'.padStart(margin),
      ...processes.map((process, index) => `client ${process}`.padEnd(widths[index]!)),
    ],
  ]
  const running = new Map<number | string, Operation<Input, Output>[]>()
  rows.forEach(({ isEnd, operation }, index) => {
    const clientOperations = running.get(operation.process) ?? []
    const cells = processes.map((process, column) => {
      const width = widths[column]!
      if (process === operation.process) {
        const last = isEnd && operation === window.blocked ? '└ no legal order' : '└'
        return (isEnd ? last : `┌ ${label(operation)}`).padEnd(width)
      }
      const others = running.get(process) ?? []
      const isOpen = others.length > 0 && others.every(({ output }) => output === undefined)
      return (others.length === 0 ? '' : isOpen ? '┆' : '│').padEnd(width)
    })
    running.set(
      operation.process,
      isEnd ? clientOperations.filter((other) => other !== operation) : [...clientOperations, operation],
    )
    lines.push([times[index]!.padStart(margin), ...cells])
  })
  const legend = [
    operations.length < all.length ? `the last ${operations.length} of ${all.length} operations` : '',
    window.order.length > 0 ? '#1, #2: the longest legal order' : '',
    '✗: cannot be linearized',
    window.context.length > 0 ? '( ): context, such as the write that a read observed' : '',
    operations.some(({ output }) => output === undefined) ? '┆: outcome unknown' : '',
  ].filter((description) => description !== '')
  return [...lines.map((cells) => `  ${cells.join('  ').trimEnd()}\n`), `\n  ${legend.join('; ')}\n`].join('')
}

function formatTime(time: number): string {
  return Number.isInteger(time) ? `${time}` : time.toFixed(3)
}

function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

function wrap(text: string, width: number): string {
  const lines = ['']
  for (const word of text.split(' ')) {
    const line = lines.at(-1)!
    if (line !== '' && line.length + 1 + word.length > width) lines.push(word)
    else lines[lines.length - 1] = line === '' ? word : `${line} ${word}`
  }
  return lines.join('\n')
}
