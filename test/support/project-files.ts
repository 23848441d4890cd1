import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { filesOf } from '../../scripts/checks/change.mjs'

const ROOT = join(import.meta.dirname, '../..')

/** The project's files whose path matches, relative to its root and with forward slashes. Works without git. */
export function projectFiles(paths: RegExp): string[] {
  const isFile = (file: string) => statSync(join(ROOT, file), { throwIfNoEntry: false })?.isFile()
  return filesOf(ROOT).filter((file) => paths.test(file) && isFile(file))
}

/** The matching lines of the project's text files, each as `path:number:text`. */
export function grepProject(pattern: RegExp, paths = /./): string[] {
  return projectFiles(paths).flatMap((file) => {
    const text = readFileSync(join(ROOT, file), 'utf8')
    const lines = text.includes('\0') ? [] : text.split('\n')
    return lines.flatMap((line, index) => (pattern.test(line) ? `${file}:${index + 1}:${line}` : []))
  })
}
