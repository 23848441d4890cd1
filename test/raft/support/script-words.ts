import type { MemberChange } from '../../../src/raft/configuration.ts'
import type { RaftOptions } from '../../../src/raft/state.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { Term } from '../../../src/raft/types.ts'
import type { InitialDisk, MessageFilter } from './cluster.ts'

const OPTIONS: readonly string[] = [
  ...['electionTicks', 'heartbeatTicks', 'maxAppendBytes', 'maxInFlightBytes', 'maxInFlightEntries'],
  ...['maxTailBytes', 'maxApplyBytes', 'seed'],
]

const MESSAGE_TYPES: Readonly<Record<Message['type'], true>> = {
  preVote: true,
  preVoteReply: true,
  vote: true,
  voteReply: true,
  append: true,
  appendReply: true,
  heartbeat: true,
  heartbeatReply: true,
  timeoutNow: true,
  readIndex: true,
  readIndexReply: true,
}

/** A command line in a script. */
export interface ScriptCommand {
  readonly text: string
  /** The 1-based line number. */
  readonly line: number
  /** True for a setup command, whose effects are not narrated. */
  readonly silent: boolean
  /** The closest preceding comment block. */
  readonly comment: string
}

/** A script or one of its commands is invalid. */
export class ScriptError extends Error {
  override readonly name = 'ScriptError'
}

/** Parses a script's commands and their comments. Throws ScriptError for an unrecognized line. */
export function readScript(text: string): ScriptCommand[] {
  const commands: ScriptCommand[] = []
  let comment: string[] = []
  let inComment = false
  for (const [at, line] of text.split(/\r?\n/).entries()) {
    if (line.startsWith('#')) {
      comment = [...(inComment ? comment : []), line.replace(/^#\s*/, '')]
    } else if (/^>>? \s*\S/.test(line)) {
      const silent = line.startsWith('>>')
      const words = line.slice(silent ? 3 : 2).trim()
      commands.push({ text: words, line: at + 1, silent, comment: comment.join(' ') })
    } else if (line.trim() !== '' && !line.startsWith('  ')) {
      throw new ScriptError(
        `line ${at + 1} is none of a script's: ${JSON.stringify(line)}. ` +
          'Comments begin with "#", commands with "> " (or ">> "), what they brought about with two spaces.',
      )
    }
    inComment = line.startsWith('#')
  }
  return commands
}

/** Parses an integer of at least `min`. Throws ScriptError for anything else. */
export function parseNumber(word: string | undefined, what: string, min = 0): number {
  const number = word === undefined || word === '' ? NaN : Number(word)
  if (!Number.isSafeInteger(number) || number < min) {
    throw new ScriptError(`${what} must be a whole number from ${min} on, and is ${word ?? 'missing'}`)
  }
  return number
}

/** Parses a client command. Throws ScriptError if the model's state machine does not support it. */
export function parseCommand(words: readonly string[]): string {
  const [verb, , value] = words
  const known =
    (verb === 'set' && words.length === 3 && value !== '') || (verb === 'delete' && words.length === 2)
  if (!known) throw new ScriptError('a command is `set KEY VALUE` or `delete KEY`')
  return words.join(' ')
}

/** `learner ID`, `voter ID` or `remove ID`, once or several times. Throws ScriptError for anything else. */
export function parseChanges(words: readonly string[]): MemberChange[] {
  const changes: MemberChange[] = []
  for (let at = 0; at < words.length; at += 2) {
    const [type, id] = [words[at], words[at + 1]]
    const known = type === 'learner' || type === 'voter' || type === 'remove'
    if (!known || id === undefined)
      throw new ScriptError('a change is `learner ID`, `voter ID` or `remove ID`')
    changes.push({ type, id })
  }
  return changes
}

/** `NAME=NUMBER …`. Throws ScriptError for an option that the core does not have. */
export function parseOptions(words: readonly string[]): Partial<RaftOptions> {
  const options: Record<string, number> = {}
  for (const word of words) {
    const [name = '', value] = word.split('=')
    if (!OPTIONS.includes(name)) {
      throw new ScriptError(`there is no option ${name}; there are: ${OPTIONS.join(', ')}`)
    }
    options[name] = parseNumber(value, name)
  }
  return options
}

/** `[TERM …] [term T]`. */
export function parseInitialDisk(words: readonly string[]): InitialDisk {
  const at = words.indexOf('term')
  const log: Term[] = (at === -1 ? words : words.slice(0, at)).map((word) => parseNumber(word, 'a term', 1))
  return at === -1 ? { log } : { log, term: parseNumber(words[at + 1], 'the term') }
}

/** Parses `FROM->TO` and a message type, both optional. */
export function parseFilter(words: readonly string[]): MessageFilter {
  const which: { -readonly [K in keyof MessageFilter]: MessageFilter[K] } = {}
  for (const word of words) {
    if (!word.includes('->')) {
      which.type = typeNamed(word)
      continue
    }
    const [from, to] = word.split('->')
    if (from) which.from = from
    if (to) which.to = to
  }
  return which
}

function typeNamed(word: string): Message['type'] {
  const types = Object.keys(MESSAGE_TYPES) as Message['type'][]
  const type = types.find((known) => known === word)
  if (type === undefined) {
    throw new ScriptError(`no message is of type ${word}; types are: ${types.join(', ')}`)
  }
  return type
}
