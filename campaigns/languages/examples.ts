import { cpSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { INSTALL_MS, isInstalled, run } from '../../test/support/programs.ts'
import { blocksUnder } from './manual.ts'

/** A copy of the examples and the proto, in which the manual's commands run. */
const WORKSPACE = join(ROOT, '.cache', 'languages')
/** Installed packages, which are kept between runs. */
const KEPT = ['.venv', 'node_modules']

export interface Example {
  /** Its heading in the manual. */
  readonly name: string
  readonly dir: string
  /** Commands that succeed if its toolchain is installed. */
  readonly probes: readonly (readonly string[])[]
  command(program: 'counter' | 'job'): string[]
}

export const PYTHON: Example = {
  name: 'Python',
  dir: join(WORKSPACE, 'examples', 'python'),
  probes: [['python3', '-m', 'ensurepip', '--version']],
  command: (program) => ['.venv/bin/python', `${program}.py`],
}

export const EXAMPLES: readonly Example[] = [
  PYTHON,
  {
    name: 'Go',
    dir: join(WORKSPACE, 'examples', 'go'),
    probes: [
      ['go', 'version'],
      ['protoc', '--version'],
    ],
    command: (program) => [`bin/${program}`],
  },
  {
    name: 'grpc-js',
    dir: join(WORKSPACE, 'examples', 'grpc-js'),
    probes: [['npm', '--version']],
    command: (program) => [process.execPath, `${program}.mjs`],
  },
]

/** Replaces the sources in the workspace, and removes the stubs of earlier runs. */
export function prepareWorkspace(): void {
  rmSync(join(WORKSPACE, 'api'), { recursive: true, force: true })
  for (const { dir } of EXAMPLES) {
    mkdirSync(dir, { recursive: true })
    for (const name of readdirSync(dir))
      if (!KEPT.includes(name)) rmSync(join(dir, name), { recursive: true })
  }
  cpSync(join(ROOT, 'api'), join(WORKSPACE, 'api'), { recursive: true })
  // Someone may have followed the manual in this clone.
  const filter = (path: string): boolean => ![...KEPT, 'bin'].includes(basename(path))
  cpSync(join(ROOT, 'examples'), join(WORKSPACE, 'examples'), { recursive: true, filter })
}

/** The first of an example's probes that fails, if any. */
export async function failedProbe({ probes }: Example): Promise<string | undefined> {
  for (const [file, ...args] of probes)
    if (!(await isInstalled(file!, ...args))) return [file, ...args].join(' ')
  return undefined
}

/** Installs an example's packages and generates its stubs, with the manual's commands. */
export async function build({ name }: Example): Promise<void> {
  const env = { GOFLAGS: '-buildvcs=false', npm_config_audit: 'false' }
  await run('bash', ['-euc', blocksUnder(name).join('')], { cwd: WORKSPACE, env, timeoutMs: INSTALL_MS })
}
