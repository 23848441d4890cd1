import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { setUp } from '../../../scripts/lib/setup.ts'
import { COMMAND_LINES, flagsOf, jsonShapes, Project, RELEASES, type Snapshot } from './release.ts'

const ROOT = join(RELEASES, '../../..')

// Packages ship bundled declarations, which export more names than those that `npm test` builds.
assert.ok(await setUp(ROOT, { types: true }))

const missing = (recorded: readonly string[], current: readonly string[] = []) =>
  recorded.filter((fact) => !current.includes(fact))

/** The changelog has the upgrade step for each. */
const REMOVED_FLAGS = ['balsa serve --warm-up VALUE']

let shapes: Promise<Snapshot['json']> | undefined

for (const entry of readdirSync(RELEASES, { withFileTypes: true })) {
  if (!entry.isDirectory()) continue
  const release = entry.name
  const snapshot = JSON.parse(readFileSync(join(RELEASES, release, 'snapshot.json'), 'utf8')) as Snapshot

  describe(`compatibility with release ${release}`, () => {
    let project: Project
    before(() => void (project = new Project(ROOT, release)))

    it('compiles and runs its sample program', async () =>
      assert.deepEqual(await project.programErrors(), []))
    it('keeps its exports', () => assert.deepEqual(missing(snapshot.exports, project.exports()), []))
    // Each line is a way for a program to stop compiling. Avoid it, or announce it in CHANGELOG.md before you accept it
    // with UPDATE_GOLDEN=1.
    it('keeps its types, except for the accepted changes', () => {
      const file = join(RELEASES, release, 'type-changes.golden')
      const changes = project.typeChanges(snapshot.exports)
      if (process.env['UPDATE_GOLDEN']) writeFileSync(file, changes.map((line) => `${line}\n`).join(''))
      assert.deepEqual(changes, readFileSync(file, 'utf8').split('\n').slice(0, -1))
    })
    it('keeps its flags, except for the removed ones', async () =>
      assert.deepEqual(missing(snapshot.flags, [...(await flagsOf(ROOT)), ...REMOVED_FLAGS]), []))

    it('keeps its exit codes and --json fields', async () => {
      const current = await (shapes ??= jsonShapes(ROOT, COMMAND_LINES))
      const lost = Object.entries(snapshot.json).flatMap(([line, facts]) =>
        missing(facts, current[line]).map((fact) => `${line}: ${fact}`),
      )
      assert.deepEqual(lost, [])
    })
  })
}
