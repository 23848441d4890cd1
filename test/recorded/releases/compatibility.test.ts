// The checks `released-examples` and `released-commands` also compare what the examples and commands do. They need Git.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { withUpgradeSteps } from '../../../campaigns/release/upgrade-steps.ts'
import { setUp } from '../../../scripts/lib/setup.ts'
import { commandsOf, outputsOf, settingsOf } from './command.ts'
import { Project } from './library.ts'
import { type Facts, readRecording } from './recording.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** The accepted breaks: the name that the changelog gives each, and what it takes away. */
const BREAKS: Readonly<Record<string, string>> = {
  '--warm-up': 'balsa serve: --warm-up VALUE',
  BALSA_WARM_UP: 'environment: BALSA_WARM_UP',
  warmUp: 'file: warmUp',
  'balsa auth refuse-old-tokens': 'balsa auth refuse-old-tokens',
  'refuseOldTokens()': 'balsa BalsaClient: refuseOldTokens',
  'rights()': 'balsa BalsaClient: rights',
  'changeRights()': 'balsa BalsaClient: changeRights',
  Rights: 'balsa Rights',
}

// Packages ship bundled declarations, which export more names than those that `npm test` builds.
assert.ok(await setUp(ROOT, { types: true }))

/** Returns the missing subjects, and the missing details as `SUBJECT: DETAIL`. */
function lost(recorded: Facts, current: Facts): string[] {
  return Object.entries(recorded).flatMap(([subject, details]) => {
    const kept = current[subject]
    if (kept === undefined) return subject
    return details.filter((detail) => !kept.includes(detail)).map((detail) => `${subject}: ${detail}`)
  })
}

describe("what the previous release's manual shows", () => {
  const { examples, interfaces } = readRecording()

  it('still compiles and exists, except for the accepted breaks', async () => {
    const project = new Project(
      ROOT,
      Object.fromEntries(Object.entries(examples).map(([name, code]) => [name, withUpgradeSteps(code)])),
    )
    const losses = [
      ...project.errors(),
      ...lost(interfaces.exports, project.exports()),
      ...lost(interfaces.commands, await commandsOf(ROOT)),
      ...lost(interfaces.settings, await settingsOf(ROOT)),
      ...lost(interfaces.outputs, await outputsOf(ROOT, Object.keys(interfaces.outputs))),
    ]
    assert.deepEqual(losses.sort(), Object.values(BREAKS).sort())
  })

  it("has each break in the changelog's top section", () => {
    const [, top] = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').split(/^## /m)
    assert.deepEqual(
      Object.keys(BREAKS).filter((name) => !top!.includes(`\`${name}\``)),
      [],
    )
  })
})
