/** `balsa/check`: checks whether an application's history is linearizable, and explains any violations. */
export { check, type CheckOptions } from './check.ts'
export { appendModel, type AppendInput, type AppendOutput } from './models/append.ts'
export { checkEvents, foreignTo, MODEL_NAMES, modelFor, type ModelName } from './models.ts'
export { kvModel, type KvEntry, type KvExpectation, type KvInput, type KvOutput } from './models/kv.ts'
export {
  registerModel,
  type RegisterInput,
  type RegisterOutput,
  type RegisterValue,
} from './models/register.ts'
export { HistoryError, toOperations, type EventType, type HistoryEvent } from './events.ts'
export { formatHistory, parseHistory, HistoryRecorder, type Request } from './recorder.ts'
export { renderHtml, type HtmlOptions } from './render-html.ts'
export { renderText } from './render-text.ts'
export type {
  CheckResult,
  Model,
  Operation,
  OperationKind,
  Verdict,
  Violation,
  WholeProblem,
  Window,
} from './types.ts'
