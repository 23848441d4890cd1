import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { Command } from 'commander'
import ts from 'typescript'
import type { Invocation } from '../../../src/cli/context.ts'
import type { addGlobalOptions } from '../../../src/cli/global-options.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { typeChanges } from './type-changes.ts'

/** The directory that has a subdirectory of test data for each release. */
export const RELEASES = fileURLToPath(new URL('.', import.meta.url))

/** Lists of facts about a release. Later releases may add facts, but must keep these. */
export interface Snapshot {
  /** The names that each module of the package exports. */
  readonly exports: string[]
  /** Commands, aliases and flags. */
  readonly flags: string[]
  /** For each command line, its exit code and the type of each field that it prints with `--json`. */
  readonly json: Record<string, string[]>
}

/** Run in this order on a new node, in an empty directory. Arguments are separated by spaces. Add lines only at the end. */
export const COMMAND_LINES = [
  'put k/a 1',
  'put k/a 2 k/b/c 3',
  'get k/a',
  'get k/a k/missing',
  'get --prefix k/',
  'history k/a',
  'ls k/',
  'count k/',
  'cas k/a 2 3',
  'cas k/a 2 4',
  'transaction {"then":[{"get":"k/a"},{"put":"k/d","value":"1"},{"scan":{"prefix":"k/"}},{"delete":"k/b/c"}]}',
  'copy k/ l/',
  'move l/ m/',
  'delete k/d',
  'delete k/d',
  'delete --prefix m/',
  'compact 2',
  'get k/a --revision 1',
  'role add web',
  'user add ann secret',
  'role',
  'user',
  'members',
  'health',
  'status',
  'put',
  'put k/ttl 1 --ttl 2w',
  'get k/ttl',
  'quota set k/ --bytes 1.5MiB --keys 2',
  'put k/over 1',
  'quota set l/ --keys 1 --log-only',
  'quota set k/',
  'quota ls',
  'du',
  'du k/ --largest 1',
  'quota rm k/',
  'quota rm k/',
  'rate-limit set ann --requests 100 --bytes 1MiB',
  'rate-limit ls',
  'rate-limit rm ann',
  'rate-limit rm ann',
  'clients',
  'clients slow',
  'clients kill n1-999999',
  'lock ls',
  'lease ls',
  'keygen key',
  'keygen key',
  'keygen --public key',
  'export k/ export.jsonl',
  'import export.jsonl --prefix copy/ --dry-run',
  'import export.jsonl --prefix copy/',
  'backup backup',
  'backup verify backup',
  'restore backup --dir restored --nodes 1',
  'user add bob',
  'auth status',
  'auth enable',
  'user add root secret',
  'auth enable',
  'get k/a',
  'get k/a --user ann:secret',
  'auth status --user root:secret',
  'auth disable --user root:secret',
  'incr visits',
  'incr k/ttl 5',
  'once job -- node --version',
  'once job -- node --version',
  'delete --prefix copy/ --batches',
  'issuer add k8s --url https://issuer.invalid --audience balsa --kubernetes',
  'issuer bind k8s --claim sub=web --role web',
  'issuer ls',
  'issuer unbind k8s --claim sub=web --role web',
  'issuer rm k8s',
  'issuer rm k8s',
  'incr seats --max 1',
  'incr seats --max 1',
  'changes k/ --from-revision 3',
  'changes k/ --from-revision 3 --undo',
  'job ls',
  'job forget job',
  'job forget job',
  'role grant web read --all',
].map((line, i) => `${i + 1}: ${line}`)

/** Fields whose presence depends on the node's uptime, its load, or how it was built. */
const TRANSIENT = /\.(activity|slowRequests|mostly|buildCommit)\b/

/** The environment without the user's own settings. */
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(BALSA|OTEL)_/.test(name)))

/** Runs Node.js, and returns its exit code and output. */
async function runNode(
  args: string[],
  cwd?: string,
): Promise<{ code: unknown; stdout: string; stderr: string }> {
  const done = promisify(execFile)(process.execPath, args, { cwd, env, timeout: 120_000 })
  return done.then(
    (output) => ({ code: 0, ...output }),
    (error: { code: unknown; stdout: string; stderr: string }) => error,
  )
}

/** Runs a one-node cluster of the build in `root` for the duration of `use`. */
async function withNode<T>(root: string, use: (endpoint: string) => Promise<T>): Promise<T> {
  const [endpoint, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const flags = ['--data', temporaryDirectory(), '--listen', endpoint!, '--peer-listen', peer!]
  const node = spawn(process.execPath, [join(root, 'dist/cli/main.js'), 'serve', ...flags], {
    env,
    stdio: 'ignore',
    timeout: 300_000,
  })
  const exited = once(node, 'exit')
  try {
    return await use(endpoint!)
  } finally {
    node.kill('SIGKILL')
    await exited
  }
}

/** Runs command lines with the build in `root`. See `Snapshot.json`. */
export function jsonShapes(root: string, lines: readonly string[]): Promise<Snapshot['json']> {
  return withNode(root, async (endpoint) => {
    const balsa = [join(root, 'dist/cli/main.js'), '--endpoints', endpoint, '--time-out', '30s', '--json']
    const directory = temporaryDirectory()
    const shapes: Snapshot['json'] = {}
    for (const line of lines) {
      const { code, stdout, stderr } = await runNode([...balsa, ...line.split(' ').slice(1)], directory)
      const fields = [...shapeOf(parse(stdout), 'stdout'), ...shapeOf(parse(stderr), 'stderr')]
      shapes[line] = [`exit code ${String(code)}`, ...new Set(fields.filter((each) => !TRANSIENT.test(each)))]
    }
    return shapes
  })
}

/** Parses one JSON document, or one per line. Skips other lines. */
function parse(text: string): unknown[] {
  try {
    return [JSON.parse(text)]
  } catch {
    return text.includes('\n') ? text.split('\n').flatMap(parse) : []
  }
}

function shapeOf(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return value.flatMap((each) => shapeOf(each, `${path}[]`))
  if (value === null) return [`${path}: null`]
  if (typeof value !== 'object') return [`${path}: ${typeof value}`]
  return Object.entries(value).flatMap(([name, each]) => shapeOf(each, `${path}.${name}`))
}

/** Lists the commands and flags of the build in `root`, including hidden ones. */
export async function flagsOf(root: string): Promise<string[]> {
  const load = async <T>(file: string) =>
    (await import(pathToFileURL(join(root, 'dist/cli', file)).href)) as T
  type Add = (program: Command, invocation: Invocation) => void
  const { COMMANDS } = await load<{ COMMANDS: Add[] | Record<string, () => Promise<Add>> }>('program.js')
  const global = await load<{ addGlobalOptions: typeof addGlobalOptions }>('global-options.js')
  const program = new Command('balsa')
  global.addGlobalOptions(program)
  // 6a6adbf loads all commands up front.
  const adds = Array.isArray(COMMANDS)
    ? COMMANDS
    : await Promise.all(Object.values(COMMANDS).map((it) => it()))
  for (const add of adds) add(program, { context: { env: {} } } as Invocation)

  const list = (command: Command, path: string): string[] => [
    ...[command.name(), ...command.aliases()].map((name) => path + name),
    ...command.options.flatMap(({ short, long, required, argChoices }) =>
      [short ?? [], long ?? []]
        .flat()
        .flatMap((flag) => (argChoices ?? [required ? 'VALUE' : '']).map((value) => `${flag} ${value}`))
        .map((usage) => `${path}${command.name()} ${usage}`.trimEnd()),
    ),
    ...command.commands.flatMap((each) => list(each, `${path}${command.name()} `)),
  ]
  return list(program, '')
}

/** The sample program and recorded declarations of a release, compiled in a project that depends on a build. */
export class Project {
  readonly #directory = temporaryDirectory()
  readonly #root: string
  readonly #modules: string[]
  readonly #program: ts.Program

  constructor(root: string, release: string) {
    this.#root = root
    mkdirSync(this.#path('node_modules'))
    symlinkSync(root, this.#path('node_modules/balsa'), 'junction')
    for (const dependency of ['node_modules/@types', 'node_modules/pino'])
      symlinkSync(join(RELEASES, '../../..', dependency), this.#path(dependency), 'junction')
    this.#modules = [...modulesOf(root).keys()]
    writeFileSync(this.#path('modules.d.mts'), this.#modules.map((name) => `import '${name}'\n`).join(''))
    const files = readdirSync(join(RELEASES, release)).filter((file) => file.endsWith('.mts'))
    for (const file of files) copyFileSync(join(RELEASES, release, file), this.#path(file))
    this.#program = ts.createProgram(
      [...files, 'modules.d.mts'].map((file) => this.#path(file)),
      {
        strict: true,
        noUncheckedIndexedAccess: true,
        skipLibCheck: true,
        module: ts.ModuleKind.NodeNext,
        target: ts.ScriptTarget.ES2023,
        lib: ['lib.esnext.d.ts'],
        types: ['node'],
        typeRoots: [this.#path('node_modules/@types')],
      },
    )
  }

  /** Compiles and runs the sample program. Returns the compiler's errors and those of the run. */
  async programErrors(): Promise<string[]> {
    const source = this.#source('program.mts')
    const errors = ts.getPreEmitDiagnostics(this.#program, source)
    this.#program.emit(source)
    const { code, stderr } = await withNode(this.#root, (at) => runNode([this.#path('program.mjs'), at]))
    const host = ts.createCompilerHost({})
    return [...errors.map((each) => ts.formatDiagnostic(each, host)), ...(code === 0 ? [] : [stderr])]
  }

  /** See `Snapshot.exports`. */
  exports(): string[] {
    return this.#modules.flatMap((module) => this.#exportsOf(module).map(({ name }) => `${module}: ${name}`))
  }

  /** Compares the types that each module exported in the release with the build's. */
  typeChanges(exports: Snapshot['exports']): string[] {
    const checker = this.#program.getTypeChecker()
    const pairs = this.#modules.flatMap((module) => {
      const current = this.#exportsOf(module).filter(({ name }) => exports.includes(`${module}: ${name}`))
      if (current.length === 0) return []
      const recorded = checker.getSymbolAtLocation(this.#source(typesFileOf(module)))!
      return current.map((now) => {
        const before = checker.tryGetMemberInModuleExports(now.name, recorded)
        assert.ok(before, `${now.name} is not recorded in ${typesFileOf(module)}`)
        return { module, before, now }
      })
    })
    return typeChanges(checker, pairs)
  }

  #exportsOf(module: string): ts.Symbol[] {
    const checker = this.#program.getTypeChecker()
    const statement = this.#source('modules.d.mts').statements[this.#modules.indexOf(module)]
    const { moduleSpecifier } = statement as ts.ImportDeclaration
    return checker.getExportsOfModule(checker.getSymbolAtLocation(moduleSpecifier)!)
  }

  #source(file: string): ts.SourceFile {
    return this.#program.getSourceFile(this.#path(file))!
  }

  #path(file: string): string {
    return join(this.#directory, file)
  }
}

/** The modules of the package in `root`, each with the path of its declarations. */
export function modulesOf(root: string): Map<string, string> {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    exports: Record<string, { types?: string }>
  }
  return new Map(
    Object.entries(exports).flatMap(([path, { types }]) =>
      types === undefined ? [] : [[`balsa${path.slice(1)}`, join(root, types)] as const],
    ),
  )
}

/** The file with a module's recorded declarations: `types.d.mts`, `types-server.d.mts` and so on. */
export function typesFileOf(module: string): string {
  return `${module.replace('balsa', 'types').replace('/', '-')}.d.mts`
}
