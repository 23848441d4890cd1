// The entry point of the single executable. Node.js mounts the program's files beside it, in memory and read-only, and
// loads LevelDB's addon from there too. Everything then runs as it does from the npm package.
import { acceptedOptions, applyNetworkOptions, HEAVY_COMMANDS } from './node-options.ts'

const args = process.argv.slice(2)
// Every option before the command except --json takes a value.
const command =
  args.find((arg, i) => !arg.startsWith('-') && !/^--(?!json$)[^=]+$/.test(args[i - 1] ?? '')) ?? ''
const options = acceptedOptions(command, process.env.NODE_OPTIONS).filter(
  (option) => !process.execArgv.includes(option),
)

/** V8 and the allocator read their settings only when a process starts. */
function restartWithSettings(): void {
  // A restart closes all descriptors above 2.
  const texts = [...args, ...Object.values(process.env)]
  if (process.channel !== undefined || /\/(dev|proc\/self)\/fd\/(?![012]\b)/.test(texts.join(' '))) return
  if (process.argv0.startsWith('--')) return
  const limitsArenas = command === 'serve' && process.env.MALLOC_ARENA_MAX === undefined
  if (options.length === 0 && !limitsArenas) return
  // Node puts argv[0] where a script's name would be, so it parses options that come before the name. Its documented
  // way, --node-options, would also take that argument from a wrapped command, or from the value of a put.
  process.execve!(process.execPath, [...options, process.argv0, ...args], {
    ...process.env,
    ...(limitsArenas && { MALLOC_ARENA_MAX: '2' }),
  })
}

if (HEAVY_COMMANDS.includes(command)) restartWithSettings()
applyNetworkOptions(options)
// For hints, and for starting the nodes of a local cluster.
process.env.BALSA_EXECUTABLE = process.execPath
// Node has ignored the variable. src/cli/process.ts puts it back.
if (process.env.NODE_OPTIONS) {
  process.env.BALSA_SAVED_NODE_OPTIONS = process.env.NODE_OPTIONS
  delete process.env.NODE_OPTIONS
}
const main = `${import.meta.dirname}/dist/cli/main.js`
process.argv = [process.execPath, main, ...args]
await import(main)
