import { spawnSync } from 'node:child_process'

/** By Git's status code. */
const KINDS = new Map([
  ['??', 'untracked'],
  ['!!', 'ignored by Git, but would be shipped'],
])

/**
 * Returns why a release from this clone would not be that of its commit, if that is so.
 *
 * @param {string} root
 * @param {readonly string[]} shipped the paths that are copied from the clone
 */
export function changesIn(root, shipped) {
  const args = ['status', '--porcelain', '-z', '--no-renames', '--untracked-files=normal', '--ignored']
  const { status, stdout, stderr } = spawnSync('git', args, { cwd: root, encoding: 'utf8' })
  if (status !== 0) return `it needs a Git clone: ${stderr.trim()}`
  const lines = stdout
    .split('\0')
    .slice(0, -1)
    .map((line) => ({ code: line.slice(0, 2), path: line.slice(3) }))
    .filter(({ code, path }) => code !== '!!' || shipped.some((each) => path.startsWith(`${each}/`)))
    .map(({ code, path }) => `\n  ${path} (${KINDS.get(code) ?? 'changed'})`)
  return lines.length === 0 ? undefined : `commit or remove these first:${lines.join('')}`
}
