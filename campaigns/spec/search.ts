import { type Bounds, callOf, STEPS, Verifier } from './spin.ts'
import { describeStep, lineOf, TraceChecker } from './trace-checker.ts'

/** A finite instance of the specification. It starts with node 0 leading term 1, whose first entry is committed. */
export interface Instance extends Bounds {
  /** The initial voters, if not all nodes. The others have empty disks. */
  readonly founders?: number
  /** The voters that a membership change may lead to, as strings of node numbers. */
  readonly changes?: readonly string[]
  /** Steps that lead toward a counterexample, so that the search is short. */
  readonly after?: readonly (readonly [name: string, ...args: number[]])[]
  /** Optional steps. */
  readonly with?: readonly ('read' | 'keep' | 'install' | 'endSession')[]
}

export interface SearchResult {
  readonly states: number
  /** The invariant that was violated, and the steps that lead there. */
  readonly counterexample?: { readonly invariant: string; readonly steps: readonly string[] }
}

/** A random search visits some states of a large instance, and may take two for the same. */
export type Strategy = 'exhaustive' | { readonly randomSeed: number }

const RANDOM_STATES_LOG2 = 19

/** Rejects if an exhaustive search was cut short. */
export async function search(
  instance: Instance,
  strategy: Strategy,
  weakened?: string,
): Promise<SearchResult> {
  const isRandom = typeof strategy === 'object'
  const compilerFlags = isRandom
    ? ['-O1', '-DBITSTATE', '-DT_RAND']
    : [weakened ? '-O0' : '-O2', '-DNOBOUNDCHECK', '-DMEMLIM=8000']
  using verifier = await Verifier.compile({ ...instance, weakened, main: mainOf(instance), compilerFlags })
  const output = await verifier.run(
    isRandom ? [`-w${RANDOM_STATES_LOG2}`, '-k1', `-RS${strategy.randomSeed}`] : ['-w25'],
  )
  const states = Number(/(\S+) states, stored/.exec(output)?.[1])
  if (!output.includes('errors: 0')) {
    const lines = (await verifier.run(['-S'])).matchAll(/^step (.*)/gm)
    const { invariant, steps: shortest } = await shorten(
      instance,
      Array.from(lines, ([, line]) => line!),
      weakened,
    )
    const steps = shortest.map((line) => describeStep(line, instance))
    return { states, counterexample: { invariant, steps } }
  }
  if (!isRandom && /Search not completed|max search depth too small/.test(output)) throw new Error(output)
  return { states }
}

/** A depth-first search takes detours. This leaves out steps for as long as the rest still violates an invariant. */
async function shorten(instance: Instance, found: readonly string[], weakened: string | undefined) {
  using checker = await TraceChecker.compile(instance, weakened)
  const start = startOf(instance)
  const violatedBy = async (steps: readonly string[]) =>
    /^violated: (.*)/.exec(
      (await checker.check(foundersOf(instance), [...start, ...steps]))?.problem ?? '',
    )?.[1]
  let steps = [...hintsOf(instance), ...found]
  if (!(await violatedBy(steps))) throw new Error('the counterexample does not replay')
  for (let length = Infinity; steps.length < length;) {
    length = steps.length
    for (let i = length - 1; i >= 0; i--) {
      const shorter = steps.toSpliced(i, 1)
      if (await violatedBy(shorter)) steps = shorter
    }
  }
  return { steps, invariant: (await violatedBy(steps))! }
}

function hintsOf({ after = [] }: Instance): string[] {
  return after.map((step) => lineOf(...step))
}

function foundersOf({ nodes, founders = nodes }: Instance): number {
  return 2 ** founders - 1
}

function startOf({ nodes, founders = nodes, slots }: Instance): string[] {
  return [
    lineOf('campaign', 0, 1),
    ...range(1, Math.floor(founders / 2) + 1).map((n) => lineOf('vote', n, 0)),
    lineOf('win', 0),
    ...range(0, founders).map((n) => lineOf('store', n, 1, slots)),
    lineOf('commit', slots),
  ]
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, i) => from + i)
}

/** A process that takes any allowed step. Spin has no quantifiers, so each choice of arguments is a branch. */
function mainOf(instance: Instance): string {
  const { nodes, terms, slots, writes, reads = 1, changes = [] } = instance
  const initial = foundersOf(instance)
  const sets = changes.map((text) => [...text].reduce((set, node) => set | (1 << Number(node)), 0))
  const domains: Record<string, readonly number[]> = {
    ...{ n: range(0, nodes), c: range(0, nodes), t: range(1, terms + 1), w: range(0, writes) },
    ...{ e: range(slots, (terms + 1) * slots), next: sets, old: [0, initial, ...sets] },
    r: range(0, reads),
  }
  const optional = ['read', 'keep', 'install', 'endSession', 'appendOther']
  const names = [...STEPS.keys()]
  const branches = names.flatMap((name, kind) => {
    if (optional.includes(name) && !instance.with?.some((each) => each === name)) return []
    const parameters = STEPS.get(name)!
    const choices = parameters.reduce<number[][]>(
      (lists, parameter) => lists.flatMap((list) => domains[parameter]!.map((value) => [...list, value])),
      [[]],
    )
    return choices.map((args) => {
      const guard = [`may_${name}(${args.join(', ')})`, ...limitsOf(name, args, instance)].join(' && ')
      const [a = 0, b = 0, c = 0] = args
      return `  :: d_step { ${guard} -> kind = ${kind}; a = ${a}; b = ${b}; c = ${c} }`
    })
  })
  const start = [...startOf(instance), ...hintsOf(instance)].map((line) => {
    const [kind, a, b, c] = line.split(' ')
    return `  d_step { a = ${a}; b = ${b}; c = ${c}; ${callOf(names[Number(kind)]!)}; skip };`
  })
  return `init {
  d_step { found(${initial}); skip };
${start.join('\n')}
  do :: atomic {
  if
${branches.join('\n')}
  fi;
  d_step {
    printf("step %d %d %d %d\\n", kind, a, b, c);
    if ${names.map((name, kind) => `:: kind == ${kind} -> ${callOf(name)}`).join('\n')}
    fi;
    checkInvariants();
    /* Forgets what no later step reads. */
    for (i : 0 .. WRITES - 1) {
      if
      :: has(complete, i) -> request[i].tallyTerm = 0; request[i].tallyConfig = 0; request[i].holders = 0; request[i].needed = 0
      :: else -> skip
      fi
    }
    for (i : 1 .. TERMS) {
      if :: !leads(i) -> term[i].commitAt = 0 :: else -> skip fi;
      if :: !leads(i) || ${!instance.with?.includes('read')} -> term[i].promised = 0 :: else -> skip fi
    }
    skip
  } } od
}`
}

/** Keeps a step within the bounds, and leaves out choices that change nothing, or only rename nodes or writes. */
function limitsOf(name: string, args: readonly number[], instance: Instance): string[] {
  const { n, t, e, w, r, next, old } = Object.fromEntries(STEPS.get(name)!.map((each, i) => [each, args[i]!]))
  const tip = `term[${t}].tip`
  const leader = `term[termOf(${e})].leader`
  const isAlone = `term[${t}].tip == 0 && ${range(0, instance.nodes)
    .map((i) => `node[${i}].inTerm != ${t}`)
    .join(' && ')}`
  const limits: Record<string, readonly string[]> = {
    // A candidate that loses only stops others from acting, and without membership changes two cannot win.
    campaign: instance.changes ? [] : [isAlone, `${t !== 2 || n! < 2}`],
    append: [`hasRoom(${t})`, `!has(writes[${tip}], ${w})`],
    endSession: [`hasRoom(${t})`],
    reconfigure: [
      `hasRoom(${t})`,
      `(outgoingAt(${tip}) != 0 || ${old ? `size[${next} ^ ${old}] > 1` : `${next} != votersAt(${tip})`})`,
    ],
    store: [`!precedes(${e}, node[${n}].last)`],
    promise: [
      `!has(complete, ${w})`,
      `(!has(request[${w}].holders, ${leader}) || request[${w}].tallyTerm != termOf(${e}))`,
    ],
    confirm: [`!has(pending[${r}].confirmed, ${n})`],
  }
  return [...(w ? [`has(begun, ${w - 1})`] : []), ...(limits[name] ?? [])]
}
