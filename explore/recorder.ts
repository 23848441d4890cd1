import { describeMessage, Narrator } from '../test/raft/support/narrate.ts'
import { Script } from '../test/raft/support/script.ts'
import { readScript, ScriptError, type ScriptCommand } from '../test/raft/support/script-words.ts'
import { pictureOf, type Picture } from './picture.ts'
import { rulesOf, rulesOfCommand } from './rules.ts'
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
  readonly said: readonly string[]
  readonly rules: readonly Rule[]
  readonly servers: readonly Picture[]
  /** The messages in flight. */
  readonly network: readonly string[]
}

type Happening = Omit<Frame, 'command' | 'part' | 'parts' | 'comment'>

/** A single action by a server: handling an input, persisting a write, or applying entries. */
interface Act {
  readonly kind: Input['type'] | 'script'
  readonly server: NodeId | undefined
  readonly said: string[]
  readonly rules: Rule[]
}

/** Commands that only print state, which the display always shows anyway. */
const LOOKS: readonly string[] = ['show', 'pool']

/** Observes a cluster and records its events, grouped by action. */
class Recorder extends Narrator {
  readonly #pictures = new Map<NodeId, Picture>()
  #network = new Set<Message>()
  #cluster: Cluster | undefined
  #happenings: Happening[] = []
  #act: Act = newAct('script', undefined)

  /** Returns the events that a script command caused, after refreshing the state of the network and all servers. */
  endCommand(cluster: Cluster | undefined, verb: string): Happening[] {
    this.#cluster = cluster
    for (const server of cluster?.servers.values() ?? []) this.#pictures.set(server.id, pictureOf(server))
    this.#network = new Set(cluster?.pool)
    this.take()
    if (this.#happenings.length === 0) this.#act.rules.push(...rulesOfCommand(verb))
    this.#endAct()
    if (this.#happenings.length === 0) this.#happenings.push(this.#happening())
    const happenings = this.#happenings
    this.#happenings = []
    return happenings
  }

  override say(line: string): void {
    super.say(line)
    this.#act.said.push(line)
  }

  override send(message: Message): void {
    super.send(message)
    if (this.#cluster?.isCut(message.from, message.to) === false) this.#network.add(message)
  }

  override stepped(server: ModelServer, input: Input, output: Output): void {
    // Persisting or applying has already started an action, and notifying the core completes it.
    const goesOn = this.#act.kind === input.type && this.#act.server === server.id
    const reports = input.type === 'persisted' || input.type === 'applied'
    if (!(goesOn && reports)) this.#begin(input.type, server.id)
    if (input.type === 'message') this.#network.delete(input.message)
    const before = this.#pictures.get(server.id)
    this.#pictures.set(server.id, pictureOf(server))
    const known = new Set(this.#act.rules.map(({ text }) => text))
    const rules = rulesOf({ before, input, output, after: server.view })
    this.#act.rules.push(...rules.filter(({ text }) => !known.has(text)))
    super.stepped(server, input, output)
    // The first tick reports the role that the server already had.
    const idle = input.type === 'tick' && this.#act.rules.length === 0 && server.view.role === before?.role
    if (idle) this.#act.said.length = 0
  }

  override persisted(server: ModelServer, writes: readonly Write[]): void {
    this.#begin('persisted', server.id)
    super.persisted(server, writes)
  }

  override applied(server: ModelServer, entry: LogEntry): void {
    if (this.#act.kind !== 'applied' || this.#act.server !== server.id) this.#begin('applied', server.id)
    super.applied(server, entry)
  }

  #begin(kind: Act['kind'], server: NodeId): void {
    this.#endAct()
    this.#act = newAct(kind, server)
  }

  /** Omits actions with no visible effect, which are mostly ticks. */
  #endAct(): void {
    const { said, rules } = this.#act
    if (said.length > 0 || rules.length > 0) this.#happenings.push(this.#happening())
    this.#act = newAct('script', undefined)
  }

  #happening(): Happening {
    const network = [...this.#network].map(
      (message) => `${message.from} → ${message.to} ${describeMessage(message)}`,
    )
    const { said, rules } = this.#act
    return { said, rules, servers: [...this.#pictures.values()], network }
  }
}

function newAct(kind: Act['kind'], server: NodeId | undefined): Act {
  return { kind, server, said: [], rules: [] }
}

/** Runs a script and returns its frames. Throws ScriptError, with the line number, if the script is invalid. */
export function record(text: string): Frame[] {
  const recorder = new Recorder()
  const script = new Script(recorder)
  const frames: Frame[] = []
  let scene: string[] = []
  const commands = readScript(text)
  for (const [at, command] of commands.entries()) {
    const verb = command.text.split(/\s+/)[0]!
    execute(script, command)
    const happenings = recorder.endCommand(script.cluster, verb)
    if (command.silent) {
      scene.push(command.text)
      if (commands[at + 1]?.silent) continue
      const said = [`setup: ${scene.join('; ')}`]
      const { comment } = command
      frames.push({ ...happenings.at(-1)!, command: '', part: 1, parts: 1, comment, said, rules: [] })
      scene = []
    } else if (script.cluster !== undefined && !LOOKS.includes(verb)) {
      const parts = happenings.length
      const { text: words, comment } = command
      frames.push(...happenings.map((seen, n) => ({ ...seen, command: words, part: n + 1, parts, comment })))
    }
  }
  if (frames.length === 0)
    throw new ScriptError('the script has no commands: no line starts with "> "')
  return frames
}

function execute(script: Script, { text, line }: ScriptCommand): void {
  try {
    script.execute(text)
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new ScriptError(`line ${line}, \`${text}\`: ${why}`, { cause: error })
  }
}
