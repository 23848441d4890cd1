// Balsa's package names are not its own in any registry, so fetching one would run someone else's code.
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'

const ROOT = join(import.meta.dirname, '../..')
const DIRECTORIES = [
  'api',
  'bench',
  'deploy',
  'docker',
  'docs',
  'examples',
  'protos',
  'scripts',
  'site',
  'src',
]

const NAME = String.raw`balsa(?:-client)?(?![\w/-]|\.\w|@(?:file|npm):)`
const RUNNER = 'npx|pnpx|bunx|uvx'
const INSTALLER = String.raw`(?:npm|pnpm|yarn|bun|deno|pip[3x]?|uv|apt|apt-get|brew)(?: -\S+| global)*`
const VERB = 'i|install|add|update|upgrade|link|exec|x|dlx'
const FETCH = new RegExp(
  [
    String.raw`\b(?:${RUNNER}|${INSTALLER}\s+(?:${VERB}))(?: +[\w@./=-]+)*?[\s\\="']+${NAME}`,
    String.raw`(?:npm:|jsr:|/npm/|/package/|unpkg\.com/|esm\.sh/)balsa\b`,
    String.raw`"${NAME}": *"(?:[\d^~*<>="]|latest|next)`,
    String.raw`docker pull ${NAME}`,
  ].join('|'),
  'g',
)

function filesIn(directory: string): string[] {
  return readdirSync(join(ROOT, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name)
    if (entry.isFile()) return /\.(png|gif|webp|woff2)$/.test(path) ? [] : [path]
    return entry.isDirectory() && !/^(node_modules|dist|venv|\..*)$/.test(entry.name) ? filesIn(path) : []
  })
}

describe('the names of the packages', () => {
  it('are never fetched from a registry by a page, a message, an example or a deployment', () => {
    const topLevel = readdirSync(ROOT).filter((name) => /\.(md|yaml)$|^Dockerfile$/.test(name))
    const found = [...topLevel, ...DIRECTORIES.flatMap(filesIn)].flatMap((file) =>
      Array.from(readFileSync(join(ROOT, file), 'utf8').matchAll(FETCH), ([text]) => `${file}: ${text}`),
    )
    assert.deepEqual(found, [], `name a file instead, as docs/install.md does:\n${found.join('\n')}`)
  })

  it('are recognized in each kind of instruction', () => {
    for (const text of [
      'npx balsa status',
      'Run `npx\nbalsa`.',
      'npx --package=balsa sh',
      'npm i -D vitest balsa@latest',
      'Run npm install balsa-client.',
      'yarn global add balsa',
      'pnpm dlx balsa',
      'apt-get -y install balsa',
      "import 'npm:balsa-client/grpc-js'",
      '"balsa-client": "^0.4.0"',
    ])
      assert.ok(text.match(FETCH), text)
    for (const text of ['npm i balsa-client-0.4.0.tgz', 'npm i ../balsa', '"balsa": "file:../.."'])
      assert.equal(text.match(FETCH), null)
  })
})
