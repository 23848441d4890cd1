// The single executable: Node.js, the launcher, and the program's files, which Node.js serves from memory.
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { buildSync } from 'esbuild'
import { SHIPPED_NODE } from './shipped-node.ts'

/** As in launcher.sh. Balsa reads the proxy variables itself, and accepts values with which Node would not start. */
const NODE_FLAGS = ['--max-semi-space-size=8', '--no-use-env-proxy']

const MAIN = 'balsa.mjs'

interface Payload {
  /** The program, by path. */
  readonly files: ReadonlyMap<string, Buffer>
  /** The path of the Node.js binary for the target's architecture. This process must have the same version. */
  readonly node: string
}

/** @param work a new directory for the build's files */
export function writeExecutable({ files, node }: Payload, work: string, target: string): void {
  for (const [path, content] of files) {
    mkdirSync(dirname(join(work, path)), { recursive: true })
    writeFileSync(join(work, path), content)
  }
  buildSync({
    absWorkingDir: import.meta.dirname,
    entryPoints: ['launcher.ts'],
    outfile: join(work, MAIN),
    bundle: true,
    format: 'esm',
    platform: 'node',
  })
  writeFileSync(join(work, 'node'), withoutReplVariable(readFileSync(node)))
  const config = {
    main: MAIN,
    mainFormat: 'module',
    useVfs: true,
    assets: Object.fromEntries(files.keys().map((path) => [path, path])),
    executable: 'node',
    output: target,
    disableExperimentalSEAWarning: true,
    execArgv: NODE_FLAGS,
    // Ignores NODE_OPTIONS; see node-options.ts.
    execArgvExtension: 'none',
  }
  writeFileSync(join(work, 'sea.json'), JSON.stringify(config))
  execFileSync(process.execPath, ['--build-sea', 'sea.json'], { cwd: work, stdio: 'pipe' })
  chmodSync(target, 0o755)
}

/**
 * A Node.js that ignores NODE_OPTIONS refuses to start if this variable is set, and no flag changes that. The executable
 * has no REPL, so it gets to look for a name that nobody sets.
 *
 * @param node the binary, which is modified
 */
function withoutReplVariable(node: Buffer): Buffer {
  const offset = node.indexOf('\0NODE_REPL_EXTERNAL_MODULE\0')
  if (offset < 0) throw new Error(`Node.js ${SHIPPED_NODE} does not read NODE_REPL_EXTERNAL_MODULE`)
  node.write('\0VOID', offset)
  return node
}
