// What the `balsa` command of a built tree accepts and prints.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import type { Command } from 'commander'
import { withUpgradeSteps } from '../../../campaigns/release/upgrade-steps.ts'
import type { CliContext } from '../../../src/cli/context.ts'
import type * as Program from '../../../src/cli/program.ts'
import type * as Run from '../../../src/cli/run.ts'
import type * as Settings from '../../../src/config/settings.ts'
import type * as Variables from '../../../src/config/variables.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import type { Facts } from './recording.ts'

/** Each command and alias, with its own flags. A flag is followed by each of its choices, or by VALUE if it needs one. */
export async function commandsOf(root: string): Promise<Facts> {
  const { COMMANDS, newProgram, addCommands } = await load<typeof Program & typeof Run>(
    root,
    'cli/program',
    'cli/run',
  )
  const context = { version: '0.0.0', env: {} } as CliContext
  const program = newProgram(context)
  await addCommands(program, { context, exitCode: 0 }, COMMANDS)
  const commands: Facts = {}
  const visit = (command: Command, parent: string): void => {
    for (const alias of command.aliases()) commands[parent + alias] = []
    const path = parent + command.name()
    commands[path] = command.options.flatMap(({ short, long, optional, required, argChoices }) =>
      [short ?? [], long ?? []]
        .flat()
        .flatMap((flag) =>
          (argChoices ?? (optional ? ['', 'VALUE'] : [required ? 'VALUE' : ''])).map((value) =>
            `${flag} ${value}`.trimEnd(),
          ),
        ),
    )
    for (const inner of command.commands) visit(inner, `${path} `)
  }
  visit(program, '')
  return commands
}

/** The keys of a configuration file, and the variables that the build derives from flags or spells out. */
export async function settingsOf(root: string): Promise<Facts> {
  const { SETTING_KEYS, SHARED_FLAGS, environmentName, flagOf, variableNames } = await load<
    typeof Settings & typeof Variables
  >(root, 'config/settings', 'config/variables')
  const code = globSync('dist/**/*.js', { cwd: root }).map((file) => readFileSync(join(root, file), 'utf8'))
  const variables = new Set([
    ...SETTING_KEYS.flatMap((key) => variableNames(flagOf(key))),
    ...SHARED_FLAGS.map((flag) => environmentName(flag, 'client')),
    ...code.flatMap((text) => text.match(/(?<=['".])BALSA_[A-Z_]*[A-Z]\b/g) ?? []),
  ])
  return { file: [...SETTING_KEYS], environment: [...variables].sort() }
}

async function load<Exports>(root: string, ...modules: string[]): Promise<Exports> {
  const urls = modules.map((module) => pathToFileURL(join(root, 'dist', `${module}.js`)).href)
  return Object.assign(
    {},
    ...(await Promise.all(urls.map((url) => import(url) as Promise<object>))),
  ) as Exports
}

/** Run in this order on a new node, in an empty directory. Arguments are separated by spaces. */
const COMMAND_LINES = [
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

/** Runs the command lines. Returns each one's exit code, and the type of each field that it prints with `--json`. */
export function outputsOf(root: string, lines: readonly string[] = COMMAND_LINES): Promise<Facts> {
  return withNode(root, async (endpoint) => {
    const balsa = [join(root, 'dist/cli/main.js'), '--endpoints', endpoint, '--timeout', '30s', '--json']
    const directory = temporaryDirectory()
    const shapes: Facts = {}
    for (const line of lines) {
      const { code, stdout, stderr } = await runNode(
        [...balsa, ...withUpgradeSteps(line).split(' ').slice(1)],
        directory,
      )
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
