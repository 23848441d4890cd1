import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { generateDtsBundle } from 'dts-bundle-generator'
import ts from 'typescript'
import {
  COMMAND_LINES,
  flagsOf,
  jsonShapes,
  modulesOf,
  Project,
  RELEASES,
  type Snapshot,
  typesFileOf,
} from './release.ts'

// Records the public interface of a release for `compatibility.test.ts`. Write NAME/program.mts in this directory first, using
// what is new in the release. Then:
//
//     git worktree add ../old RELEASE && (cd ../old && npm ci && npm run build)
//     node --import ./scripts/lib/preload.mjs test/recorded/releases/record.ts ../old NAME

const [directory, release] = process.argv.slice(2)
if (directory === undefined || release === undefined) throw new Error('usage: record.ts DIRECTORY NAME')
const root = resolve(directory)

const modules = [...modulesOf(root)]
const bundles = generateDtsBundle(
  modules.map(([, filePath]) => ({ filePath, output: { noBanner: true, exportReferencedTypes: true } })),
  { preferredConfigPath: join(root, 'tsconfig.build.json') },
)
const filesByText = new Map<string, string>()
for (const [i, [module, path]] of modules.entries()) {
  const file = typesFileOf(module)
  // Bundling this one would repeat the whole client library.
  const text =
    module === 'balsa/testing'
      ? readFileSync(path, 'utf8').replace('../index.ts', './types.mjs')
      : bundles[i]!
  // Private fields would make each class incompatible with its successor.
  const source = ts.createSourceFile(file, text.replaceAll(/^\s*#private;\n/gm, ''), ts.ScriptTarget.Latest)
  const printed = ts.createPrinter({ removeComments: true }).printFile(source)
  const original = filesByText.get(printed)
  if (original === undefined) filesByText.set(printed, file)
  const content =
    original === undefined ? printed : `export * from './${original.replace('.d.mts', '.mjs')}';\n`
  writeFileSync(join(RELEASES, release, file), content)
}

const project = new Project(root, release)
assert.deepEqual(await project.programErrors(), [], 'the sample program must work with its own release')
writeFileSync(join(RELEASES, release, 'type-changes.golden'), '')
const snapshot: Snapshot = {
  exports: project.exports(),
  flags: await flagsOf(root),
  json: await jsonShapes(root, COMMAND_LINES),
}
writeFileSync(join(RELEASES, release, 'snapshot.json'), `${JSON.stringify(snapshot, undefined, 2)}\n`)
