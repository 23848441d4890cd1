import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

const SPEC = readFileSync(new URL('../../spec/balsa.pml', import.meta.url), 'utf8')

/** The steps of the specification, with the names of their parameters. */
export const STEPS: ReadonlyMap<string, readonly string[]> = new Map(
  Array.from(SPEC.matchAll(/^#define may_(\w+)\((.*?)\)/gm), ([, name, list]) => [name!, list!.split(', ')]),
)

/** The rules that a variant can weaken. */
export const RULES: readonly string[] = [
  ...new Set(Array.from(SPEC.matchAll(/kept\(([A-Z_]+)\)/g), ([, rule]) => rule!)),
]

export interface Bounds {
  readonly nodes: number
  readonly terms: number
  /** Entries per term, including its first. */
  readonly slots: number
  readonly writes: number
  /** Reads in flight. Default: 1. */
  readonly reads?: number
}

interface Program extends Bounds {
  readonly weakened?: string | undefined
  /** Keeps the state out of Spin's state vector. It then cannot backtrack. */
  readonly isSingleRun?: boolean
  /** Promela that follows the specification. */
  readonly main: string
  readonly compilerFlags: readonly string[]
}

/** A step's call, with the variables a, b and c as its arguments. */
export function callOf(name: string): string {
  return `${name}(${['a', 'b', 'c'].slice(0, STEPS.get(name)!.length).join(', ')})`
}

/** The specification and a main process, compiled by Spin and a C compiler. */
export class Verifier implements Disposable {
  readonly #dir = mkdtempSync(join(tmpdir(), 'balsa-spec-'))

  static async compile(program: Program): Promise<Verifier> {
    const { nodes, terms, slots, writes, weakened, isSingleRun, main, compilerFlags } = program
    const type = (max: number): string => (max < 256 ? 'byte' : 'int')
    const macros = {
      ...{ NODES: nodes, TERMS: terms, SLOTS: slots, WRITES: writes, STATE: isSingleRun ? 'hidden' : '' },
      ...{ Nodes: type(2 ** nodes - 1), Writes: type(2 ** writes - 1), EntryId: type((terms + 1) * slots) },
      ...Object.fromEntries(RULES.map((rule, i) => [rule, i + 1])),
      READS: program.reads ?? 1,
      ENTRIES: (terms + 1) * slots,
      NODE_SETS: 2 ** nodes,
      WEAKENED: weakened ?? 0,
    }
    const header = Object.entries(macros).map(([name, value]) => `#define ${name} ${value}\n`)
    const verifier = new Verifier()
    try {
      writeFileSync(
        join(verifier.#dir, 'model.pml'),
        `${header.join('')}${SPEC}\nhidden int kind, a, b, c;\n${main}`,
      )
      // -o2 keeps variables that are only written, and -o3 turns off statement merging.
      await verifier.#execute('spin', ['-o2', '-o3', '-a', 'model.pml'])
      await verifier.#execute('cc', ['-w', '-DSAFETY', '-DNOREDUCE', ...compilerFlags, '-o', 'pan', 'pan.c'])
    } catch (error) {
      verifier[Symbol.dispose]()
      throw error
    }
    return verifier
  }

  /** Resolves to its output. Having no step left is not an error. */
  run(flags: readonly string[], input = ''): Promise<string> {
    return this.#execute('./pan', ['-E', '-n', ...flags], input)
  }

  async #execute(program: string, args: readonly string[], input = ''): Promise<string> {
    const running = promisify(execFile)(program, args, { cwd: this.#dir, maxBuffer: 2 ** 28 })
    // A verifier stops reading at the first error.
    running.child.stdin!.on('error', () => {}).end(input)
    const { stdout } = await running.catch((error: Error & { stdout?: string }) => {
      throw new Error(`${error.message}${error.stdout?.slice(-2000) ?? ''}`)
    })
    return stdout
  }

  [Symbol.dispose](): void {
    rmSync(this.#dir, { recursive: true, force: true })
  }
}
