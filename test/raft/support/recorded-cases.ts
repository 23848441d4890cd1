import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const SHARED = process.env['BALSA_SHARED'] ?? join(import.meta.dirname, '../../../../shared')

export interface RecordedCase {
  readonly input: string
  readonly output: string
}

/** Third-party test cases (etcd's testdata). Each is an input, a line of `----`, and the expected output. */
export interface RecordedCases {
  /** The reason to skip them, or false if they are available. */
  readonly skip: string | false
  /** The cases in each file, by file name. */
  readonly files: ReadonlyMap<string, readonly RecordedCase[]>
}

/** Reads a directory of recorded cases. */
export function recordedCases(name: string): RecordedCases {
  const folder = join(SHARED, 'data', name)
  if (!existsSync(folder)) {
    return {
      skip: `the cases are not here: ${folder} (CONTRIBUTING.md says how to get them)`,
      files: new Map(),
    }
  }
  const files = readdirSync(folder).sort()
  return { skip: false, files: new Map(files.map((file) => [file, read(join(folder, file))])) }
}

function read(path: string): RecordedCase[] {
  return readFileSync(path, 'utf8')
    .replaceAll(/^#.*\n/gm, '')
    .split(/\n\n+/)
    .filter((block) => block.trim() !== '')
    .map((block) => {
      const [input = '', output = ''] = block.trim().split('\n----\n')
      return { input, output }
    })
}
