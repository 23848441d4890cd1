import { existsSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { splitWords } from '../../src/cli/input/shell-words.ts'
import type { Build } from '../clusters/balsa.ts'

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
 * `previous`. Quotes work as in a shell.
 * @throws InvalidArgumentError
 */
export function addContestant(text: string, previous: readonly Contestant[] = []): Contestant[] {
  const [first = '', ...tokens] = splitWords(text)
  const [explicitLabel, directory] = parseAssignment(first) ?? [undefined, first]
  // npm runs scripts in the package's directory, and INIT_CWD is where the user typed the command.
  const checkout = resolve(process.env.INIT_CWD ?? '.', directory)
  const label = explicitLabel ?? basename(checkout)
  if ([BASELINE, THIS_CHECKOUT.label, ...previous.map((each) => each.label)].includes(label)) {
    throw new InvalidArgumentError(`The label "${label}" is taken. Choose another with LABEL=${directory}.`)
  }
  const env: Record<string, string> = {}
  const nodeFlags: string[] = []
  for (const token of tokens) {
    const variable = parseAssignment(token)
    if (token.startsWith('--')) nodeFlags.push(token)
    else if (variable) env[variable[0]] = variable[1]
    else throw new InvalidArgumentError(`"${token}" is neither VARIABLE=value nor a Node.js flag.`)
  }
  const cli = join(checkout, 'dist', 'cli', 'main.js')
  if (!existsSync(cli)) {
    throw new InvalidArgumentError(`${cli} does not exist. Run "npm run build" in that checkout.`)
  }
  return [...previous, { label, cli, env, nodeFlags }]
}

function parseAssignment(token: string): [name: string, value: string] | undefined {
  const match = /^([^=/]+)=(.*)$/.exec(token)
  return match ? [match[1]!, match[2]!] : undefined
}
