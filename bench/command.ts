import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { PeakMemory } from './processes.ts'

/** The built `balsa` command. */
export const CLI = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))

export interface CommandCost {
  readonly seconds: number
  readonly anonymousMb: number
  readonly withMappedMb: number
}

/** Runs a `balsa` command, and returns its duration and peak memory. Throws its error output if it fails. */
export async function runBalsa(args: readonly string[], cli = CLI): Promise<CommandCost> {
  const startedAt = performance.now()
  const child = spawn(process.env.BALSA_NODE ?? process.execPath, [cli, ...args], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let output = ''
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()))
  using memory = new PeakMemory(() => [child.pid ?? 0])
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once('close', resolve).once('error', reject)
  })
  if (code !== 0) throw new Error(`balsa ${args.join(' ')} exited with code ${code}:\n${output}`)
  return { seconds: (performance.now() - startedAt) / 1000, ...memory.peak() }
}
