import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const JAZZER_VERSION = '4.0.0'
/** Jazzer's native addon needs glibc 2.38 and GCC 13's C++ library. Its package has no source to build from. */
const RUNTIME_PACKAGES = ['sysroot_linux-64=2.39', 'libstdcxx=16.2.0']

export const CACHE = fileURLToPath(new URL('../../.cache/fuzz', import.meta.url))
const INSTALLATION = join(CACHE, `jazzer-${JAZZER_VERSION}`)
const RUNTIME = join(CACHE, 'runtime')
export const JAZZER = join(INSTALLATION, 'node_modules', '@jazzer.js', 'core')

export type CommandLine = readonly [program: string, ...args: string[]]

const SYSROOT = join(RUNTIME, 'x86_64-conda-linux-gnu', 'sysroot', 'lib64')
const NODE: CommandLine = [process.execPath]
const NODE_WITH_RUNTIME: CommandLine = [
  join(SYSROOT, 'ld-linux-x86-64.so.2'),
  ...['--library-path', `${SYSROOT}:${join(RUNTIME, 'lib')}`, process.execPath],
]

/** Installs Jazzer.js unless it is cached. Returns the command of a Node that can load it, or why there is none. */
export function install(): { node: CommandLine } | { problem: string } {
  const loadProblem = (node: CommandLine) => problemOf([...node, '-e', 'require(process.argv[1])', JAZZER])
  for (const node of [NODE_WITH_RUNTIME, NODE])
    if (existsSync(node[0]) && loadProblem(node) === undefined) return { node }

  for (const dir of [INSTALLATION, RUNTIME]) rmSync(dir, { recursive: true, force: true })
  mkdirSync(INSTALLATION, { recursive: true })
  const flags = ['--prefix', INSTALLATION, '--ignore-scripts', '--no-audit', '--no-fund']
  let problem =
    problemOf(['npm', 'install', ...flags, `@jazzer.js/core@${JAZZER_VERSION}`]) ?? loadProblem(NODE)
  if (problem === undefined) return { node: NODE }
  if (!problem.includes('GLIBC') || process.arch !== 'x64') return { problem }

  problem =
    problemOf([
      'micromamba',
      'create',
      '-y',
      '-q',
      '-p',
      RUNTIME,
      '-c',
      'conda-forge',
      ...RUNTIME_PACKAGES,
    ]) ?? loadProblem(NODE_WITH_RUNTIME)
  return problem === undefined
    ? { node: NODE_WITH_RUNTIME }
    : { problem: `it needs glibc 2.38, or micromamba to install that (${problem})` }
}

function problemOf([program, ...args]: CommandLine): string | undefined {
  const { status, error, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: 300_000 })
  if (status === 0) return undefined
  return error?.message ?? /^(npm )?error\b.*/im.exec(stderr)?.[0] ?? `${program} exited with code ${status}`
}
