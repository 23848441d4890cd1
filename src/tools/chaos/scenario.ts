import { parseJson } from '../../common/json.ts'
import { TextError } from '../../common/text.ts'
import { FaultsError } from './faults-error.ts'
import { checkSlowness } from './relay/link-faults.ts'
import type { Action, Expectation, Step } from './steps.ts'

/** A schedule with expectations, loaded from a file. */
export interface Scenario {
  readonly name: string
  /** A human-readable description. */
  readonly about: string
  /** The minimum number of nodes required. */
  readonly nodes: number
  readonly steps: readonly Step[]
}

type Fields = Readonly<Record<string, unknown>>

/** The fields of each kind of step. Those with `?` are optional. */
const FIELDS: Readonly<Record<string, readonly string[]>> = Object.freeze({
  wait: ['wait'],
  ...Object.fromEntries(
    ['kill', 'stop', 'start', 'pause', 'resume', 'fillDisk'].map((name) => [`do ${name}`, ['node', 'as?']]),
  ),
  'do cut': ['from', 'to'],
  'do isolate': ['node', 'direction?', 'as?'],
  'do split': ['nodes'],
  'do slow': ['node', 'delayMs', 'lossRate', 'mbitPerSecond?'],
  'do heal': [],
  'do remember': ['node', 'as'],
  'expect service': ['within'],
  'expect no-service': ['for'],
  'expect leader': ['within', 'is?', 'not?', 'termOf?'],
  'expect role': ['node', 'role', 'within'],
  'expect agreement': ['within'],
  'expect no-failures': [],
})

const MAX_DURATION_MS = 3_600_000
const RESERVED_NAMES: ReadonlySet<string> = new Set(['leader', 'follower', 'all'])

/**
 * Parses a scenario file, whose format is described in docs/chaos-reference.md. Node names are not checked until it runs.
 * @throws FaultsError naming the invalid step and what is wrong with it
 */
export function parseScenario(text: string): Scenario {
  let content: unknown
  try {
    content = parseJson(text)
  } catch (error) {
    const { message } = error as Error
    throw new FaultsError(error instanceof TextError ? message : `invalid JSON: ${message}`)
  }
  const { name, about = '', nodes = 1, steps } = (content ?? {}) as Fields
  if (typeof name !== 'string' || name === '') throw new FaultsError('"name" must be a non-empty string')
  if (typeof about !== 'string') throw new FaultsError('"about" must be a string')
  if (typeof nodes !== 'number' || !Number.isInteger(nodes) || nodes < 1)
    throw new FaultsError('"nodes" must be a positive integer: the minimum number of nodes required')
  if (!Array.isArray(steps) || steps.length === 0) throw new FaultsError('"steps" must be a non-empty array')
  const names = new Set<string>()
  const parsedSteps = steps.map((step, index) => {
    try {
      return parseStep(step, names)
    } catch (error) {
      if (!(error instanceof FaultsError)) throw error
      throw new FaultsError(`step ${index + 1} (${JSON.stringify(step)}): ${error.message}`)
    }
  })
  return Object.freeze({ name, about, nodes, steps: Object.freeze(parsedSteps) })
}

function parseStep(value: unknown, names: Set<string>): Step {
  if (typeof value !== 'object' || value === null) throw new FaultsError('a step must be an object')
  const step = value as Fields
  const keywords = ['wait', 'do', 'expect'].filter((keyword) => keyword in step)
  if (keywords.length !== 1) throw new FaultsError('a step must have exactly one of "wait", "do" or "expect"')
  const keyword = keywords[0]!
  const kind = keyword === 'wait' ? keyword : `${keyword} ${String(step[keyword])}`
  const fields = Object.hasOwn(FIELDS, kind) ? FIELDS[kind]! : undefined
  if (fields === undefined) throw new FaultsError(`unknown step "${keyword}": "${String(step[keyword])}"`)
  checkFields(step, [keyword, 'note?', ...fields.filter((field) => field !== keyword)])
  if (keyword === 'wait') return { waitMs: parseDuration(step.wait, 'wait') }
  if (typeof step.as === 'string') {
    if (RESERVED_NAMES.has(step.as)) throw new FaultsError(`"${step.as}" is reserved: choose another name`)
    names.add(step.as)
  }
  return keyword === 'do' ? parseAction(step) : parseExpectation(step, names)
}

function checkFields(step: Fields, fields: readonly string[]): void {
  const known = new Set(fields.map((field) => field.replace('?', '')))
  const unknownField = Object.keys(step).find((field) => !known.has(field))
  if (unknownField !== undefined) throw new FaultsError(`unknown field "${unknownField}"`)
  const missing = fields.find((field) => !field.endsWith('?') && !(field in step))
  if (missing !== undefined) throw new FaultsError(`"${missing}" is missing`)
  for (const field of ['node', 'from', 'to', 'as', 'is', 'not', 'termOf', 'note']) {
    if (field in step && (typeof step[field] !== 'string' || step[field] === '')) {
      throw new FaultsError(`"${field}" must be a non-empty string`)
    }
  }
}

function parseAction(step: Fields): Action {
  if ('direction' in step && !['in', 'out', 'both'].includes(String(step.direction)))
    throw new FaultsError('"direction" must be "in", "out" or "both"')
  if (
    'nodes' in step &&
    !(Array.isArray(step.nodes) && step.nodes.every((each) => typeof each === 'string'))
  ) {
    throw new FaultsError('"nodes" must be an array of node names')
  }
  if (step.do === 'slow') checkSlowness(step, 'slow')
  return Object.freeze(without(step, 'note')) as unknown as Action
}

function parseExpectation({ within, for: forDuration, ...rest }: Fields, names: Set<string>): Expectation {
  if ('role' in rest && rest.role !== 'leader' && rest.role !== 'follower')
    throw new FaultsError('"role" must be "leader" or "follower"')
  if (typeof rest.termOf === 'string' && !names.has(rest.termOf)) {
    throw new FaultsError(`no earlier step defines "${rest.termOf}" with "as"`)
  }
  const times = {
    ...(within === undefined ? {} : { withinMs: parseDuration(within, 'within') }),
    ...(forDuration === undefined ? {} : { forMs: parseDuration(forDuration, 'for') }),
  }
  return Object.freeze({ ...without(rest, 'note'), ...times }) as unknown as Expectation
}

function without(fields: Fields, name: string): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([field]) => field !== name))
}

const UNITS = { ms: 1, s: 1000, m: 60_000 } as const

function parseDuration(value: unknown, field: string): number {
  const match = /^(\d+(?:\.\d+)?)(ms|s|m)$/.exec(String(value))
  const milliseconds = match ? Number(match[1]) * UNITS[match[2] as keyof typeof UNITS] : Number.NaN
  if (!(milliseconds >= 1 && milliseconds <= MAX_DURATION_MS)) {
    throw new FaultsError(`"${field}" must be a duration such as "500ms", "5s" or "1m"`)
  }
  return Math.round(milliseconds)
}
