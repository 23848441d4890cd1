import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { CACHE, type CommandLine, JAZZER } from './install.ts'
import { MAX_INPUT_BYTES, type Target } from './target.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

/** Only for inputs that never end, and long enough for a starved process. `check` finds slow inputs by CPU time. */
const HANG_MS = 300_000
const MAX_RESIDENT_MB = 1536

export type Run =
  | {
      readonly inputs: number
      /** The edges that the seeds and the cached corpus cover, and those covered in the end. */
      readonly edges: readonly [start: number, end: number]
    }
  | { readonly failure: string; readonly input: string | undefined }

/** Fuzzes a target in a child process, until it has used its CPU time or finds something. */
export async function fuzz(
  [program, ...nodeArgs]: CommandLine,
  target: Target,
  seconds: number,
): Promise<Run> {
  const corpus = join(CACHE, 'corpus', target.name)
  const findings = join(CACHE, 'findings')
  for (const dir of [corpus, findings]) mkdirSync(dir, { recursive: true })
  for (const [i, seed] of (await target.seeds()).entries()) writeFileSync(join(corpus, `seed-${i}`), seed)
  // Jazzer.js only accepts an entry point with a JavaScript extension.
  const entry = join(CACHE, 'entry.mjs')
  writeFileSync(entry, `export { fuzz } from ${JSON.stringify(new URL('entry.ts', import.meta.url))}\n`)
  const args = [
    ...nodeArgs,
    ...RUN_TYPESCRIPT,
    ...['--no-warnings', '--experimental-loader', new URL('strip-types.ts', import.meta.url).href],
    ...[join(JAZZER, 'dist', 'cli.js'), entry, corpus],
    ...target.covers.flatMap((path) => ['--includes', join(ROOT, 'src', path)]),
    ...['--excludes', join(ROOT, 'node_modules')],
    ...['--disableBugDetectors', '.*'],
    ...['--timeout', String(HANG_MS)],
    ...(target.isAsync ? [] : ['--sync']),
    '--',
    `-max_len=${MAX_INPUT_BYTES}`,
    `-rss_limit_mb=${MAX_RESIDENT_MB}`,
    `-report_slow_units=${HANG_MS / 1000}`,
    `-artifact_prefix=${join(findings, target.name)}-`,
  ]
  const { stdout, stderr } = spawnSync(program, args, {
    cwd: findings,
    env: { ...process.env, BALSA_FUZZ_TARGET: target.name, BALSA_FUZZ_SECONDS: String(seconds) },
    encoding: 'utf8',
    maxBuffer: Infinity,
  })
  const inputs = /^finished (\d+)$/m.exec(stdout)?.[1]
  const edges = [...stderr.matchAll(/^#\d+\s+(?:INITED|NEW)\s+cov: (\d+)/gm)].map((match) => Number(match[1]))
  if (inputs !== undefined && edges.length > 0)
    return { inputs: Number(inputs), edges: [edges[0]!, edges.at(-1)!] }
  const output = stderr.replace(/^(#\d|INFO:|Dictionary:|Skip loading).*\n/gm, '').slice(0, 3000)
  return {
    failure: inputs === undefined ? output : `${output}\nThe fuzzer saw no coverage.`,
    input: /Test unit written to (.*)/.exec(stderr)?.[1],
  }
}
