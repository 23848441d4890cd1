import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Example {
  /** `PAGE: HEADING` for a code block, `PAGE: CODE` for a command or inline code, and the path for a file. */
  readonly name: string
  readonly kind: 'block' | 'command' | 'inline' | 'file'
  readonly path: string
  readonly code: string
  /** Whether it does work under a lock or a claim. */
  readonly runsTask: boolean
}

const TASK = /\.(runOnce|lock|lead)\(|\bStartJob\b|\bwork\(/
const EMPTY_TASK = ', () => {}, '
const HEADING_OR_BLOCK = /^#+ ([^\n]+)$|^ *```(\w*)\n(.*?)^ *```$/gms
const COMMAND = /\bbalsa (?:once|lock|elect) [^`\n]*? -- [^`\n]+/g
const LIBRARY_LANGUAGES = ['ts', 'js', 'typescript', 'javascript']

/** The library's examples in the README and the manual of a tree, and all other examples that run a task. */
export function examplesIn(tree: string): Example[] {
  const filesIn = (dir: string): string[] =>
    readdirSync(join(tree, dir), { withFileTypes: true })
      .filter(({ name }) => !/^\.|^node_modules$|^balsa|\.test\.ts$/.test(name))
      .flatMap((entry) => (entry.isDirectory() ? filesIn(`${dir}/${entry.name}`) : `${dir}/${entry.name}`))
  return ['README.md', ...filesIn('docs'), ...filesIn('examples')].flatMap((name): Example[] => {
    if (!/\.(md|ts|m?js|py|go)$/.test(name)) return []
    const path = join(tree, name)
    const code = readFileSync(path, 'utf8')
    if (name.endsWith('.md')) return examplesOnPage(name, path, code)
    return TASK.test(code) ? [{ name, kind: 'file', path, code, runsTask: true }] : []
  })
}

function examplesOnPage(page: string, path: string, text: string): Example[] {
  const examples: Example[] = []
  const add = (kind: Example['kind'], title: string, code: string): void => {
    let name = `${page}: ${title}`
    for (let count = 2; examples.some((each) => each.name === name); count++)
      name = `${page}: ${title} (${count})`
    examples.push({
      name,
      kind,
      path,
      code,
      runsTask: kind === 'command' || (TASK.test(code) && !code.includes(EMPTY_TASK)),
    })
  }
  let section = ''
  for (const [, heading, language = '', code = ''] of text.matchAll(HEADING_OR_BLOCK)) {
    if (heading !== undefined) section = heading
    else if (LIBRARY_LANGUAGES.includes(language) || TASK.test(code)) add('block', section, code)
  }
  for (const command of new Set(text.match(COMMAND))) add('command', command, command)
  for (const code of new Set(text.match(/(?<=`)(await )?client\.[^`\n]+/g)))
    if (TASK.test(code) && code.includes('=>')) add('inline', code, code)
  return examples
}

/** The examples that cannot run against one plain node, with the reasons. */
const NOT_RUN = new Map([
  ['README.md: Test a failover', 'it starts its own cluster'],
  ['docs/client.md: TLS', 'it needs certificates and another host'],
  ['docs/chaos-reference.md: As a library', 'it needs a cluster from `npm start`'],
  ['docs/test-clusters.md: Test clusters', 'it needs Vitest, and starts its own cluster'],
  ['docs/client-reference.md: Embedding a node', 'it starts its own node'],
  ["docs/equivalents.md: client.lock('report', () => 'done')", 'its task does nothing'],
  ["docs/leases-and-locks.md: client.lock('a', ({ signal }) => …, { ttlMs: 5000 })", 'its task is left out'],
  ...['Timeouts and outages', 'Sessions', 'Rate limits', 'Idempotency keys', 'Paging'].map(
    (heading) => [`docs/web-service.md: ${heading}`, 'it is an excerpt from examples/service'] as const,
  ),
  ['examples/service/queue.ts', 'it runs as part of service.ts'],
  ['examples/go/job/main.go', 'the check `languages` runs it'],
  ['examples/grpc-js/job.mjs', 'the check `languages` runs it'],
  ['examples/python/job.py', 'the check `languages` runs it'],
])

export function canRun({ name }: Example): boolean {
  return !NOT_RUN.has(name)
}
