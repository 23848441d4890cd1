// What the previous release's manual shows. record.ts writes it, and compatibility.test.ts checks it.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PREVIOUS } from '../../../campaigns/release/previous.ts'

/** Subjects with their details, such as commands with their flags. */
export type Facts = Record<string, string[]>

/** Code by the name of its example. */
export type Examples = Record<string, string>

export type Interfaces = Record<'exports' | 'commands' | 'settings' | 'outputs', Facts>

export const DIRECTORY = join(import.meta.dirname, PREVIOUS.commit)

const EXAMPLES = join(DIRECTORY, 'examples.txt')
const INTERFACES = join(DIRECTORY, 'interfaces.json')

export function readRecording(): { examples: Examples; interfaces: Interfaces } {
  const blocks = readFileSync(EXAMPLES, 'utf8').matchAll(/^==== ([^\n]+)\n(.*?)(?=^==== |(?!.))/gms)
  return {
    examples: Object.fromEntries(Array.from(blocks, ([, name, code]) => [name!, code!])),
    interfaces: JSON.parse(readFileSync(INTERFACES, 'utf8')) as Interfaces,
  }
}

export function writeRecording(examples: Examples, interfaces: Interfaces): void {
  const blocks = Object.entries(examples).map(([name, code]) => `==== ${name}\n${code}`)
  writeFileSync(EXAMPLES, blocks.join(''))
  // One line for each subject.
  const json = JSON.stringify(interfaces, undefined, 2).replaceAll(/\n {6}|\n {4}(?=\])/g, ' ')
  writeFileSync(INTERFACES, `${json}\n`)
}
