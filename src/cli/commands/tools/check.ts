import { writeFile } from 'node:fs/promises'
import { type Command, Option } from 'commander'
import {
  checkEvents,
  type CheckResult,
  foreignTo,
  HistoryError,
  type HistoryEvent,
  MODEL_NAMES,
  modelFor,
  type ModelName,
  parseHistory,
  renderHtml,
  renderText,
  type Window,
} from '../../../tools/check/index.ts'
import { type Invocation, writeResult } from '../../context.ts'
import { parseCount } from '../../input/option-values.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'
import { readText, sourceName } from '../../input/text-input.ts'
import { reasonOf } from '../../../common/system-errors.ts'

interface CheckFlags {
  readonly model?: ModelName
  readonly html?: string
  readonly maxSteps?: number
}

const FORMAT_HELP = `
Each event is a JSON object for an operation's start (invoke) or outcome (ok, fail, or info if unknown):
  {"process":"a","type":"invoke","op":"put","key":"x","value":"1"}
  {"process":"a","type":"ok"}
The HistoryRecorder class in balsa/check writes this format.`

/**
 * `balsa check FILE`: checks whether a recorded history is linearizable. Exits with 1 if it is not, or if the check
 * is undecided.
 */
export function addCheck(program: Command, invocation: Invocation): void {
  const command = program
    .command('check')
    .description(
      'check whether a recorded history is linearizable; exits with 1 if it is not, or if the check is inconclusive',
    )
    .argument('<file>', 'history file with one event per line, or - for standard input')
    .addOption(
      new Option('--model <name>', 'model to check against; detected from the operations if omitted').choices(
        MODEL_NAMES,
      ),
    )
    .addOption(new Option('--html <file>', 'write an HTML report with timelines'))
    .addOption(
      new Option('--max-steps <n>', 'give up after n steps (default: 5 million)').argParser(parseCount),
    )
  command.addHelpText('after', FORMAT_HELP)
  command.action(async (file: string, { model, html, maxSteps }: CheckFlags) => {
    const result = await withFileErrors(sourceName(file), async () => {
      const events = parseHistory(await readText(file, invocation.context))
      const options = maxSteps === undefined ? {} : { maxSteps }
      const checkResult = checkEvents(events, chooseModel(events, model), options)
      if (checkResult.operations > 0) return checkResult
      throw new HistoryError('nothing to check: the history has no operations that could have taken effect')
    })
    if (html !== undefined)
      await withFileErrors(html, () => writeFile(html, renderHtml(result, { title: file })))
    const { json } = globalOptions(command, invocation.context.env)
    await writeResult(
      invocation.context,
      json,
      asJson(result),
      ...renderText(result).split('\n').slice(0, -1),
    )
    invocation.exitCode = result.verdict === 'linearizable' ? ExitCode.Ok : ExitCode.NotFound
  })
}

function chooseModel(events: readonly HistoryEvent[], requested: ModelName | undefined): ModelName {
  const name = requested ?? modelFor(events)
  if (name === undefined) throw new HistoryError('no model supports all of the operations in this history')
  const unsupported = foreignTo(name, events)
  if (unsupported !== undefined)
    throw new HistoryError(`the ${name} model does not support the operation "${unsupported}"`)
  return name
}

/** Converts errors about the file or its contents to a UsageError, because the user can fix them. */
async function withFileErrors<T>(file: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    const isSystemError = error instanceof Error && 'syscall' in error
    if (isSystemError || error instanceof HistoryError) throw new UsageError(`${file}: ${reasonOf(error)}`)
    throw error
  }
}

function asJson({ verdict, violations, undecided, operations, keys, steps, model }: CheckResult) {
  const formatted = violations.map(({ key, window, explanation }) => ({
    key,
    explanation,
    minimal: window.minimal,
    window: window.operations,
    context: window.context,
    order: window.order.map((operation) => indexInWindow(window, operation)),
    blocked: indexInWindow(window, window.blocked),
  }))
  return { verdict, model: model.name, operations, keys, steps, undecided, violations: formatted }
}

/** The index of an operation in a window. Context operations are numbered after the window's own. */
function indexInWindow(window: Window, operation: Window['blocked']): number {
  return [...window.operations, ...window.context].indexOf(operation)
}
