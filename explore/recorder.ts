import { describeMessage, Narrator } from '../test/raft/support/narrate.ts'
import { Script } from '../test/raft/support/script.ts'
import { readScript, ScriptError, type ScriptCommand } from '../test/raft/support/script-words.ts'
import { captureState, type ServerState } from './server-state.ts'
import { rulesOf, commandRules } from './rules.ts'
import type { Input, Output, Write } from '../src/raft/boundary.ts'
import type { Message } from '../src/raft/messages.ts'
import type { LogEntry, NodeId } from '../src/raft/types.ts'
import type { Cluster } from '../test/raft/support/cluster.ts'
import type { ModelServer } from '../test/raft/support/server.ts'
import type { Rule } from './rule.ts'

/** One step of the display: an event, the rules behind it, and the resulting state. */
export interface Frame {
  /** The script command; empty during setup. */
  readonly command: string
  /** This frame's position among those of its command, starting at 1, and their total. */
  readonly part: number
  readonly parts: number
  readonly comment: string
  readonly narration: readonly string[]
  readonly rules: readonly Rule[]
  readonly servers: readonly ServerState[]
  /** The messages in flight. */
  readonly network: readonly string[]
}

type FrameEvent = Omit<Frame, 'command' | 'part' | 'parts' | 'comment'>

/** A single action by a server: handling an input, persisting a write, or applying entries. */
interface Action {
  readonly kind: Input['type'] | 'script'
  readonly server: NodeId | undefined
  readonly narration: string[]
  readonly rules: Rule[]
}

/** Commands that only print state, which the display always shows anyway. */
const INSPECT_COMMANDS: readonly string[] = ['show', 'pool']

/** Observes a cluster and records its events, grouped by action. */
class Recorder extends Narrator {
  readonly #serverStates = new Map<NodeId, ServerState>()
  #network = new Set<Message>()
  #cluster: Cluster | undefined
  #events: FrameEvent[] = []
  #action: Action = newAction('script', undefined)

  /** Returns the events that a script command caused, after refreshing the state of the network and all servers. */
  endCommand(cluster: Cluster | undefined, verb: string): FrameEvent[] {
    this.#cluster = cluster
    for (const server of cluster?.servers.values() ?? [])
      this.#serverStates.set(server.id, captureState(server))
    this.#network = new Set(cluster?.pool)
    this.take()
    if (this.#events.length === 0) this.#action.rules.push(...commandRules(verb))
    this.#endAction()
    if (this.#events.length === 0) this.#events.push(this.#currentEvent())
    const events = this.#events
    this.#events = []
    return events
  }

  override say(line: string): void {
    super.say(line)
    this.#action.narration.push(line)
  }

  override send(message: Message): void {
    super.send(message)
    if (this.#cluster?.isCut(message.from, message.to) === false) this.#network.add(message)
  }

  override stepped(server: ModelServer, input: Input, output: Output): void {
    // Persisting or applying has already started an action, and notifying the core completes it.
    const isSameAction = this.#action.kind === input.type && this.#action.server === server.id
    const isCompletion = input.type === 'persisted' || input.type === 'applied'
    if (!(isSameAction && isCompletion)) this.#startAction(input.type, server.id)
    if (input.type === 'message') this.#network.delete(input.message)
    const before = this.#serverStates.get(server.id)
    this.#serverStates.set(server.id, captureState(server))
    const known = new Set(this.#action.rules.map(({ text }) => text))
    const rules = rulesOf({ before, input, output, after: server.view })
    this.#action.rules.push(...rules.filter(({ text }) => !known.has(text)))
    super.stepped(server, input, output)
    // The first tick reports the role that the server already had.
    const idle = input.type === 'tick' && this.#action.rules.length === 0 && server.view.role === before?.role
    if (idle) this.#action.narration.length = 0
  }

  override persisted(server: ModelServer, writes: readonly Write[]): void {
    this.#startAction('persisted', server.id)
    super.persisted(server, writes)
  }

  override applied(server: ModelServer, entry: LogEntry): void {
    if (this.#action.kind !== 'applied' || this.#action.server !== server.id)
      this.#startAction('applied', server.id)
    super.applied(server, entry)
  }

  #startAction(kind: Action['kind'], server: NodeId): void {
    this.#endAction()
    this.#action = newAction(kind, server)
  }

  /** Omits actions with no visible effect, which are mostly ticks. */
  #endAction(): void {
    const { narration, rules } = this.#action
    if (narration.length > 0 || rules.length > 0) this.#events.push(this.#currentEvent())
    this.#action = newAction('script', undefined)
  }

  #currentEvent(): FrameEvent {
    const network = [...this.#network].map(
      (message) => `${message.from} → ${message.to} ${describeMessage(message)}`,
    )
    const { narration, rules } = this.#action
    return { narration, rules, servers: [...this.#serverStates.values()], network }
  }
}

function newAction(kind: Action['kind'], server: NodeId | undefined): Action {
  return { kind, server, narration: [], rules: [] }
}

/** Runs a script and returns its frames. Throws ScriptError, with the line number, if the script is invalid. */
export function record(text: string): Frame[] {
  const recorder = new Recorder()
  const script = new Script(recorder)
  const frames: Frame[] = []
  let setup: string[] = []
  const commands = readScript(text)
  for (const [index, command] of commands.entries()) {
    const verb = command.text.split(/\s+/)[0]!
    execute(script, command)
    const events = recorder.endCommand(script.cluster, verb)
    if (command.silent) {
      setup.push(command.text)
      if (commands[index + 1]?.silent) continue
      const narration = [`setup: ${setup.join('; ')}`]
      const { comment } = command
      frames.push({ ...events.at(-1)!, command: '', part: 1, parts: 1, comment, narration, rules: [] })
      setup = []
    } else if (script.cluster !== undefined && !INSPECT_COMMANDS.includes(verb)) {
      const parts = events.length
      const { text: commandText, comment } = command
      frames.push(
        ...events.map((event, n) => ({ ...event, command: commandText, part: n + 1, parts, comment })),
      )
    }
  }
  if (frames.length === 0) throw new ScriptError('the script has no commands: no line starts with "> "')
  return frames
}

function execute(script: Script, { text, line }: ScriptCommand): void {
  try {
    script.execute(text)
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error)
    throw new ScriptError(`line ${line}, \`${text}\`: ${reason}`, { cause: error })
  }
}
