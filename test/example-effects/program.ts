import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { mkdirSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { build, type BuildOptions } from 'esbuild'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './drivers.ts'
import type { Example } from './extract.ts'

export const ROOT = join(import.meta.dirname, '../..')

const PACKAGES = [
  'express',
  'express-rate-limit',
  'express-session',
  '@nestjs',
  '@opentelemetry',
  'etcd3',
  'keyv',
  'node-cron',
  'pino',
]

/** Replaces the program after `--`. Like many, it exits with 0 when it is told to stop. */
const SCRIPT = `sh -c 'trap "exit 0" TERM; echo working; read line; echo effect'`

/** Returns the command that runs an example with the library or the `balsa` command of a built tree. */
export async function commandFor({ name, kind, path, code }: Example, tree: string): Promise<string[]> {
  if (kind === 'command') {
    const balsa = `exec "${process.execPath}" "${tree}/dist/cli/main.js" "$@"`
    const line = code.replace(/ -- .*/, ` -- ${SCRIPT}`)
    return ['sh', '-c', `balsa() { ${balsa}; }; date() { echo 2027-01-31; }; ${line}`]
  }
  assert.ok(name in DRIVERS || !/^export /m.test(code), `${name} is a module: call it in drivers.ts`)
  const dir = temporaryDirectory()
  mkdirSync(join(dir, 'node_modules'))
  symlinkSync(tree, join(dir, 'node_modules/balsa'))
  for (const each of PACKAGES) symlinkSync(join(ROOT, 'node_modules', each), join(dir, 'node_modules', each))
  const [application, example] = [join(dir, 'application.mjs'), join(dir, 'example.mjs')]
  // The bundle loads in half the time.
  const library = join(tree, 'dist/index.cjs')
  const options: BuildOptions = {
    bundle: true,
    packages: 'external',
    alias: { 'balsa-client': library },
    external: [library],
    platform: 'node',
    format: 'esm',
    target: 'node26',
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
  }
  const contents = code.replaceAll(/'127\.0\.0\.1:700\d'/g, 'process.env.BALSA_ENDPOINTS')
  assert.doesNotMatch(
    contents,
    /\w:\d{4}\b|https?:\/\/(?!127\.)/,
    `${name} names an address outside the test`,
  )
  await build({ ...options, stdin: { contents, loader: 'ts', resolveDir: dirname(path) }, outfile: example })
  await build({
    ...options,
    entryPoints: [join(import.meta.dirname, 'application.ts')],
    outfile: application,
  })
  return [process.execPath, application, name, example, library]
}

/** One replica of an example. application.ts describes its input and output. */
export class Program implements Disposable {
  readonly #child: ChildProcessWithoutNullStreams
  readonly #lines: string[] = []
  #errors = ''
  #exit: string | undefined

  constructor([file, ...args]: readonly string[], endpoint: string, onEffect: (text: string) => void) {
    this.#child = spawn(file!, args, { env: { PATH: process.env.PATH, BALSA_ENDPOINTS: endpoint } })
    // It may have exited before it is told to finish.
    this.#child.stdin.on('error', () => {})
    this.#child.stderr.on('data', (chunk) => (this.#errors += chunk))
    this.#child.once('close', (code, signal) => (this.#exit = `${signal ?? code}`))
    createInterface(this.#child.stdout).on('line', (line) => {
      this.#lines.push(line)
      if (line.startsWith('effect')) onEffect(line.slice('effect'.length))
    })
  }

  async working(): Promise<void> {
    await this.#until('the task to start', () => this.#hasPrinted('working', 'blocking'))
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name)
  }

  /** Resolves once the program has handled SIGTERM, unless it is blocked. */
  async shutDown(): Promise<void> {
    this.signal('SIGTERM')
    await this.#until(
      'the shutdown',
      () => this.#exit !== undefined || this.#hasPrinted('stopping', 'blocking'),
    )
  }

  finishWork({ checksSignal = false } = {}): void {
    this.#child.stdin.end(checksSignal ? '?' : '\n')
  }

  /** Resolves to the name of the error that ended the program, or else to its exit code or signal. */
  async exit(): Promise<string> {
    const exit = await this.#until('the exit', () => this.#exit)
    return this.#lines.find((line) => line.startsWith('error '))?.slice('error '.length) ?? exit
  }

  [Symbol.dispose](): void {
    this.signal('SIGKILL')
  }

  #hasPrinted(...lines: string[]): boolean {
    return lines.some((line) => this.#lines.includes(line))
  }

  #until<Result>(what: string, poll: () => Result | undefined | false): Promise<Result> {
    return until(what, poll, { evidence: () => `\n${this.#lines.join('\n')}\n${this.#errors}` })
  }
}
