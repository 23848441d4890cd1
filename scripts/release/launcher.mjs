// The entry point of the single executable. LevelDB's addons must be files, so it unpacks the program into a private
// directory on first use. Everything then runs exactly as it does from the npm package.
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { getAsset } from 'node:sea'
import { installIn, START } from './cache.mjs'
import { acceptedOptions, applyNetworkOptions, HEAVY_COMMANDS } from './node-options.mjs'

const ADVICE = 'Set XDG_CACHE_HOME to a writable directory that allows executables, or install the .deb.'

const args = process.argv.slice(2)
// Every option before the command except --json takes a value.
const command =
  args.find((arg, i) => !arg.startsWith('-') && !/^--(?!json$)[^=]+$/.test(args[i - 1] ?? '')) ?? ''
const options = acceptedOptions(command, process.env.NODE_OPTIONS).filter(
  (option) => !process.execArgv.includes(option),
)

/** V8 and the allocator read their settings only when a process starts. */
function restartWithSettings() {
  // A restart closes all descriptors above 2.
  const texts = [...args, ...Object.values(process.env)]
  if (process.channel !== undefined || /\/(dev|proc\/self)\/fd\/(?![012]\b)/.test(texts.join(' '))) return
  if (process.argv0.startsWith('--')) return
  const limitsArenas = command === 'serve' && process.env.MALLOC_ARENA_MAX === undefined
  if (options.length === 0 && !limitsArenas) return
  const { execve } = /** @type {{ execve: (file: string, args: string[], env: object) => never }} */ (
    /** @type {unknown} */ (process)
  )
  // Node puts argv[0] where a script's name would be, so it parses options that come before the name. Its documented
  // way, --node-options, would also take that argument from a wrapped command, or from the value of a put.
  execve(process.execPath, [...options, process.argv0, ...args], {
    ...process.env,
    ...(limitsArenas && { MALLOC_ARENA_MAX: '2' }),
  })
}

function install() {
  /** @type {import('./cache.mjs').Program} */
  const program = { ...JSON.parse(getAsset('index', 'utf8')), content: () => getAsset('content') }
  const { XDG_CACHE_HOME, HOME } = process.env
  let problems = ''
  for (const base of [XDG_CACHE_HOME || (HOME ? join(HOME, '.cache') : ''), tmpdir()]) {
    try {
      if (!isAbsolute(base)) throw new Error(base ? 'it is not an absolute path' : 'neither is set')
      const directory = installIn(base, program)
      if (problems && (command === 'serve' || command === 'cluster') && process.channel === undefined)
        console.error(
          `balsa: warning: running from ${directory}, where files may be deleted:\n${problems}${ADVICE}`,
        )
      return directory
    } catch (error) {
      problems += `  ${base || 'XDG_CACHE_HOME and HOME'}: ${/** @type {Error} */ (error).message}\n`
    }
  }
  console.error(`balsa: cannot unpack the program:\n${problems}${ADVICE}`)
  return process.exit(2)
}

if (HEAVY_COMMANDS.includes(command)) restartWithSettings()
applyNetworkOptions(options)
const directory = install()
const main = join(directory, 'dist', 'cli', 'main.js')
// For hints, and for starting the nodes of a local cluster.
process.env.BALSA_EXECUTABLE = process.execPath
// Node has ignored the variable. src/cli/process.ts puts it back.
if (process.env.NODE_OPTIONS) {
  process.env.BALSA_SAVED_NODE_OPTIONS = process.env.NODE_OPTIONS
  delete process.env.NODE_OPTIONS
}
process.argv = [process.execPath, main, ...args]
createRequire(main)(join(directory, START))
