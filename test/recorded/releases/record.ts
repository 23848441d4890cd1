// Records what a release's manual shows. After a release, update PREVIOUS in campaigns/release/previous.ts, delete the
// older recording, empty BREAKS in compatibility.test.ts, and run:
//
//     git worktree add ../old RELEASE && (cd ../old && npm run build)
//     node --import ./scripts/lib/preload.mjs test/recorded/releases/record.ts ../old
import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { examplesIn } from '../../example-effects/extract.ts'
import { commandsOf, outputsOf, settingsOf } from './command.ts'
import { Project } from './library.ts'
import { DIRECTORY, type Facts, writeRecording } from './recording.ts'

const [directory] = process.argv.slice(2)
if (directory === undefined) throw new Error('usage: record.ts DIRECTORY')
const root = resolve(directory)

/** These pages quote examples/service, without its declarations. The check `released-examples` runs that. */
const EXCERPTS = /^docs\/web-service\.md/

const blocks = examplesIn(root).filter(({ kind, name }) => kind === 'block' && !EXCERPTS.test(name))
const examples = Object.fromEntries(blocks.map(({ name, code }) => [name, code]))
const project = new Project(root, examples)
assert.deepEqual(project.errors(), [], 'the examples must compile with their own release')

const pages = globSync(['README.md', 'docs/**/*.md'], { cwd: root })
const code = pages.flatMap(
  (page) => readFileSync(join(root, page), 'utf8').match(/```.*?```|`[^`]+`/gs) ?? [],
)
// The manual lists the values of these two types without naming them.
const words = new Set([...code.join(' ').match(/[\w-]+/g)!, 'ErrorCode', 'ErrorReason'])

const lastWordOf = (text: string): string => text.split(' ').at(-1)!

/** Keeps the subjects and details whose names occur in the manual's code. */
function shown(facts: Facts, isShown: (detail: string) => boolean, hasNamedSubjects = true): Facts {
  const subjects = Object.entries(facts).filter(
    ([subject]) => !hasNamedSubjects || words.has(lastWordOf(subject)),
  )
  return Object.fromEntries(subjects.map(([subject, details]) => [subject, details.filter(isShown)]))
}

const isField = (detail: string): boolean => words.has(/(\w+)(\[\])*: \w+$/.exec(detail)![1]!)

mkdirSync(DIRECTORY, { recursive: true })
writeRecording(examples, {
  exports: shown(project.exports(), (member) => words.has(member)),
  commands: shown(await commandsOf(root), (flag) => words.has(flag.split(' ')[0]!)),
  settings: shown(await settingsOf(root), (name) => words.has(name), false),
  outputs: shown(await outputsOf(root), (detail) => detail.startsWith('exit code') || isField(detail), false),
})
