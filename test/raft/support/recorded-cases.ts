import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Condition } from '../../support/needs.ts'

const SHARED = process.env['BALSA_SHARED'] ?? join(import.meta.dirname, '../../../../shared')

export interface RecordedCase {
  readonly input: string
  readonly output: string
}

/** Third-party test cases (etcd's testdata). Each is an input, a line of `----`, and the expected output. */
export interface RecordedCases {
  readonly data: Condition
  /** The cases in each file, by file name. */
  readonly files: ReadonlyMap<string, readonly RecordedCase[]>
}

/** Reads a directory of recorded cases. */
export function recordedCases(name: string): RecordedCases {
  const folder = join(SHARED, 'data', name)
  const data = {
    what: `the cases in ${folder} (CONTRIBUTING.md says how to get them)`,
    isMet: existsSync(folder),
  }
  const files = data.isMet ? readdirSync(folder).sort() : []
  return { data, files: new Map(files.map((file) => [file, read(join(folder, file))])) }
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
