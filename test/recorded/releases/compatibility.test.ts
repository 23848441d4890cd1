import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { setUp } from '../../../scripts/lib/setup.mjs'
import { COMMAND_LINES, flagsOf, jsonShapes, Project, RELEASES, type Snapshot } from './release.ts'

const ROOT = join(RELEASES, '../../..')

/** Types that have changed incompatibly since a release. CHANGELOG.md must explain each of them. */
const KNOWN_CONFLICTS: Readonly<Record<string, readonly string[]>> = {
  // `ErrorReason` has more members.
  '0a3e9326': [
    ...[
      'Aborted',
      'Balsa',
      'Compacted',
      'Damaged',
      'InvalidArgument',
      'Locked',
      'NotLeader',
      'OutcomeUnknown',
    ],
    ...['PermissionDenied', 'ResourceExhausted', 'Restored', 'SessionExpired', 'Timeout', 'Unauthenticated'],
    ...['Unavailable', 'WrongCluster'],
  ].map((name) => `${name}Error.reason`),
  '6a6adbf': [
    // `ErrorCode` has more members.
    ...['BalsaError.code', 'Watch.close', 'MirrorEvents'],
    // These were internal.
    ...['Watch.changed', 'Watch.isBehind', 'Watch.moved', 'Watch.failed'],
    // Their results include the above.
    ...['BalsaClient.watch', 'BalsaClient.mirror'],
    // Their results no longer declare the protected method `leave`.
    ...['BalsaClient.lock', 'BalsaClient.elect'],
  ],
}

// Packages ship bundled declarations, which export more names than those that `npm test` builds.
assert.ok(await setUp(ROOT, { types: true }))

const missing = (recorded: readonly string[], current: readonly string[] = []) =>
  recorded.filter((fact) => !current.includes(fact))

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
    it('keeps its types', () =>
      assert.deepEqual(project.typeConflicts().sort(), (KNOWN_CONFLICTS[release] ?? []).toSorted()))
    it('keeps its flags', async () => assert.deepEqual(missing(snapshot.flags, await flagsOf(ROOT)), []))

    it('keeps its exit codes and --json fields', async () => {
      const current = await (shapes ??= jsonShapes(ROOT, COMMAND_LINES))
      const lost = Object.entries(snapshot.json).flatMap(([line, facts]) =>
        missing(facts, current[line]).map((fact) => `${line}: ${fact}`),
      )
      assert.deepEqual(lost, [])
    })
  })
}
