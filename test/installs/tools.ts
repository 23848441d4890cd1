import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import semver from 'semver'
import type { Condition } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

export interface Tool extends Condition {
  /** With its exact version, if it runs here. */
  readonly title: string
  readonly path: string
}

const PLACE = temporaryDirectory()

/** A user's environment, without what the enclosing `npm test` sets. Only npm's cache outlives the run. */
const ENV: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(npm_(package|lifecycle|command|execpath|config_local_prefix)|NODE_TEST_CONTEXT)/.test(name),
    ),
  ),
  TMPDIR: PLACE,
  XDG_CACHE_HOME: join(PLACE, 'cache'),
  XDG_DATA_HOME: join(PLACE, 'data'),
  XDG_STATE_HOME: join(PLACE, 'state'),
  YARN_ENABLE_TELEMETRY: '0',
  DENO_NO_UPDATE_CHECK: '1',
  DO_NOT_TRACK: '1',
  NO_COLOR: '1',
  npm_config_audit: 'false',
  npm_config_update_notifier: 'false',
}

/** Returns a command's standard output. A failure includes it too, because Yarn prints its errors there. */
export async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd, env: ENV, timeout: 400_000 })).stdout
  } catch (error) {
    const failure = error as Error & { stdout?: string }
    throw new Error(failure.message + (failure.stdout ?? ''), { cause: error })
  }
}

/** Creates an empty project outside this clone. */
export function newProject(name: string, manifest = {}): string {
  const directory = join(PLACE, name)
  mkdirSync(directory)
  writeFileSync(join(directory, 'package.json'), JSON.stringify({ name: 'app', private: true, ...manifest }))
  return directory
}

export const REGISTRY: Condition = {
  what: 'an npm registry',
  isMet: await run(PLACE, 'npm', 'view', 'npm', 'version', '--fetch-retries=0').then(Boolean, () => false),
}

if (REGISTRY.isMet) {
  // Yarn does not follow npm's configuration. Both versions look for their own in parent directories.
  const registry = new URL((await run(PLACE, 'npm', 'config', 'get', 'registry')).trim())
  const address = registry.href.replace(/\/$/, '')
  const yarn4 = { npmRegistryServer: address, unsafeHttpWhitelist: [registry.hostname] }
  writeFileSync(join(PLACE, '.yarnrc'), `registry "${address}"\ndisable-self-update-check true\n`)
  writeFileSync(join(PLACE, '.yarnrc.yml'), JSON.stringify(yarn4))
}

/** Installs the latest release of a major version. Its condition is not met if it requires a newer Node.js. */
export async function installTool(command: string, major: number, name = command): Promise<Tool> {
  const project = newProject(`${command}-${major}`, { allowScripts: { [name]: true } })
  const path = join(project, 'node_modules/.bin', command)
  if (!REGISTRY.isMet) return { ...REGISTRY, title: `${command} ${major}`, path }
  await run(project, 'npm', 'install', `${name}@${major}`)
  const manifest = readFileSync(join(project, 'node_modules', name, 'package.json'), 'utf8')
  const { version, engines } = JSON.parse(manifest) as { version: string; engines?: { node?: string } }
  const range = engines?.node ?? '*'
  const isMet = semver.satisfies(process.version, range)
  return { what: `Node.js ${range}`, isMet, title: `${command} ${version}`, path }
}
