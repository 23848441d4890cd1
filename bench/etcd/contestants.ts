import { existsSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { InvalidArgumentError } from 'commander'
import type { Build } from '../local-cluster.ts'

/** A build of Balsa in the duel. */
export interface Contestant extends Build {
  readonly label: string
}

/** The label of etcd, the baseline for all ratios. */
export const BASELINE = 'etcd'

/** This checkout with its default settings. It takes part in every duel. */
export const THIS_CHECKOUT: Contestant = Object.freeze({ label: 'balsa' })

/**
 * Parses `[LABEL=]DIRECTORY [VARIABLE=value]... [--node-flag]...` for commander, and appends the result to
 * `previous`.
 * @throws InvalidArgumentError
 */
export function addContestant(text: string, earlier: readonly Contestant[] = []): Contestant[] {
  const [first = '', ...words] = text.trim().split(/\s+/)
  const [given, directory] = assignmentIn(first) ?? [undefined, first]
  // npm runs scripts in the package's directory, and INIT_CWD is where the user typed the command.
  const checkout = resolve(process.env.INIT_CWD ?? '.', directory)
  const label = given ?? basename(checkout)
  if ([BASELINE, THIS_CHECKOUT.label, ...earlier.map((each) => each.label)].includes(label)) {
    throw new InvalidArgumentError(`The label "${label}" is taken. Choose another with LABEL=${directory}.`)
  }
  const env: Record<string, string> = {}
  const nodeFlags: string[] = []
  for (const word of words) {
    const variable = assignmentIn(word)
    if (word.startsWith('--')) nodeFlags.push(word)
    else if (variable) env[variable[0]] = variable[1]
    else throw new InvalidArgumentError(`"${word}" is neither VARIABLE=value nor a Node.js flag.`)
  }
  const cli = join(checkout, 'dist', 'cli', 'main.js')
  if (!existsSync(cli)) {
    throw new InvalidArgumentError(`${cli} does not exist. Run "npm run build" in that checkout.`)
  }
  return [...earlier, { label, cli, env, nodeFlags }]
}

function assignmentIn(word: string): [name: string, value: string] | undefined {
  const match = /^([^=/]+)=(.*)$/.exec(word)
  return match ? [match[1]!, match[2]!] : undefined
}
