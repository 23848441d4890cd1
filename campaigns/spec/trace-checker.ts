import { type Bounds, callOf, STEPS, Verifier } from './spin.ts'

/** Lines of a trace that only compare the implementation's state with the specification's. */
const EXPECTATIONS: Readonly<Record<string, readonly [parameters: readonly string[], condition: string]>> = {
  expectLog: [['n', 'e'], 'node[a].last == b'],
  expectRecovered: [['set'], 'recovered == a'],
  expectComplete: [['set'], '(complete & a) != 0'],
}

const NAMES = [...STEPS.keys(), ...Object.keys(EXPECTATIONS)]

/** A step or an expectation, as a line of four numbers. */
export function lineOf(name: string, ...args: number[]): string {
  const [a = 0, b = 0, c = 0] = args
  if (!NAMES.includes(name)) throw new Error(`the specification has no step ${name}`)
  return `${NAMES.indexOf(name)} ${a} ${b} ${c}`
}

/** An entry is shown as its term and offset. */
export function describeStep(line: string, { slots }: Bounds): string {
  const [kind, ...args] = line.split(' ').map(Number)
  const name = NAMES[kind!]!
  const shown = (STEPS.get(name) ?? EXPECTATIONS[name]![0]).map((parameter, i) => {
    const value = args[i]!
    if (parameter === 'e') return `entry ${Math.floor(value / slots)}.${value % slots}`
    if (parameter.length === 1) return `${{ t: 'term ', w: 'w', r: 'read ' }[parameter] ?? 'n'}${value}`
    return `{${[...value.toString(2)]
      .reverse()
      .flatMap((bit, at) => (bit === '1' ? at : []))
      .join(' ')}}`
  })
  return `${name}(${shown.join(', ')})`
}

/** A process that takes the steps on its standard input. */
const MAIN = `inline next_step() { c_code { if (scanf("%d %d %d %d", &kind, &a, &b, &c) != 4) kind = -1; } }
init { d_step {
  c_code { scanf("%d", &a); };
  found(a);
  next_step();
  do
  :: kind >= 0 ->
    c_code { puts("step"); };
    if
${[...STEPS.keys()].map((name, kind) => `    :: kind == ${kind} && may_${callOf(name)} -> ${callOf(name)}`).join('\n')}
${Object.values(EXPECTATIONS)
  .map(([, holds], i) => `    :: kind == ${STEPS.size + i} && ${holds} -> skip`)
  .join('\n')}
    :: else -> require("the specification does not allow this\\n", false)
    fi;
    checkInvariants();
    next_step()
  :: else -> break
  od;
  c_code { puts("end of trace"); }
} }`

/** Checks that a sequence of steps is a behavior of the specification, and keeps its invariants. */
export class TraceChecker implements Disposable {
  readonly #verifier: Verifier

  private constructor(verifier: Verifier) {
    this.#verifier = verifier
  }

  static async compile(bounds: Bounds, weakened?: string): Promise<TraceChecker> {
    const program = { ...bounds, weakened, isSingleRun: true, main: MAIN, compilerFlags: ['-DPRINTF'] }
    return new TraceChecker(await Verifier.compile(program))
  }

  /** Resolves to the first line that fails, if any. */
  async check(
    founders: number,
    lines: readonly string[],
  ): Promise<{ at: number; problem: string } | undefined> {
    const output = await this.#verifier.run(['-w10'], [founders, ...lines, ''].join('\n'))
    const at = (output.match(/^step$/gm)?.length ?? 0) - 1
    if (output.includes('end of trace') && at === lines.length - 1) return undefined
    return { at, problem: /^(?!step$).+/m.exec(output)![0] }
  }

  [Symbol.dispose](): void {
    this.#verifier[Symbol.dispose]()
  }
}
