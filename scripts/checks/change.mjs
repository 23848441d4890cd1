// Finds the files of the current change.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, relative, resolve, sep } from 'node:path'

/**
 * @typedef {object} Change
 * @property {string[]} files relative to the root; a renamed file appears under both names. Without a base, it has only
 *   what is not committed.
 * @property {string} description
 */

const NEVER_LISTED = /(^|\/)(\.git|node_modules)$/

/** The first of these that exists is the default base. */
const DEFAULT_BASES = ['@{upstream}', 'origin/HEAD', 'main']

/**
 * Throws if `paths` or `base` name something that does not exist.
 *
 * @param {string} root
 * @param {{ paths?: readonly string[], base?: string }} options the paths are absolute
 * @returns {Change}
 */
export function findChange(root, { paths = [], base }) {
  if (paths.length > 0) {
    if (base !== undefined) throw new Error('give either paths or --base, not both')
    const files = filesAt(root, paths)
    return { files, description: `${countOf(files, 'file')} named` }
  }
  const head = commitOf(root, 'HEAD')
  if (head === undefined) {
    if (base !== undefined) throw new Error('--base needs a git repository; name the changed paths instead')
    return unknownChange('git finds no commit here', [])
  }
  const ref = base ?? DEFAULT_BASES.find((it) => commitOf(root, it) !== undefined)
  if (ref === undefined) return unknownChange('this branch has no upstream', changedSince(root, head))
  const mergeBase = git(root, ['merge-base', '--end-of-options', ref, head])?.trim()
  if (mergeBase === undefined) {
    const problem = `"${ref}" is not a commit that shares history with HEAD`
    if (base !== undefined) throw new Error(`--base ${problem}; check the name, or fetch it`)
    return unknownChange(problem, changedSince(root, head))
  }
  const files = changedSince(root, mergeBase)
  const description = `${countOf(files, 'file')} changed since ${mergeBase.slice(0, 8)}, the merge base with ${ref}`
  return { files, description }
}

/**
 * The files that are tracked, or would be once added.
 *
 * @param {string} root
 */
export function filesOf(root) {
  const listed = git(root, ['ls-files', '-z', '--cached', '--others', '--exclude-standard'])
  return listed === undefined ? walk(root, '', [NEVER_LISTED]).sort() : namesIn(listed)
}

/**
 * @param {string} root
 * @param {string[]} args
 * @returns {string | undefined} the output; undefined if git fails or is missing
 */
export function git(root, args) {
  // Otherwise git would answer for a repository that merely contains this tree.
  if (!existsSync(join(root, '.git'))) return undefined
  const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 28 })
  return status === 0 ? stdout : undefined
}

/**
 * The files in these paths. A deleted file counts if a commit had it. Throws for any other path without files.
 *
 * @param {string} root
 * @param {readonly string[]} paths absolute, or relative to the root
 */
export function filesAt(root, paths) {
  const all = filesOf(root)
  const named = paths.flatMap((path) => {
    const name = relative(root, resolve(root, path)).replaceAll(sep, '/')
    const found = all.filter((file) => name === '' || file === name || file.startsWith(`${name}/`))
    if (found.length > 0) return found
    if (git(root, ['--literal-pathspecs', 'rev-list', '-1', '--full-history', 'HEAD', '--', name]))
      return name
    throw new Error(`${path} is not a file or directory of this project`)
  })
  return [...new Set(named)].sort()
}

/** @type {(reason: string, files: string[]) => Change} */
function unknownChange(reason, files) {
  return {
    files,
    description: `no known base: ${reason}. Name one with --base REF, or name the changed paths`,
  }
}

/** @type {(root: string, commit: string) => string[]} */
function changedSince(root, commit) {
  const tracked = git(root, ['diff', '-z', '--name-only', '--no-renames', commit, '--'])
  const untracked = git(root, ['ls-files', '-z', '--others', '--exclude-standard'])
  if (tracked === undefined || untracked === undefined)
    throw new Error(`git cannot list the changes; to see why, run: git diff ${commit}`)
  return namesIn(tracked + untracked)
}

/** @type {(root: string, ref: string) => string | undefined} */
function commitOf(root, ref) {
  return git(root, ['rev-parse', '--verify', '--quiet', `${ref}^{commit}`])?.trim()
}

/** @param {string} output of a git command with -z */
function namesIn(output) {
  return [...new Set(output.split('\0').filter(Boolean))].sort()
}

/** @type {(root: string, prefix: string, inherited: RegExp[]) => string[]} */
function walk(root, prefix, inherited) {
  const ignored = [...inherited, ...ignoredIn(root, prefix)]
  return readdirSync(join(root, prefix), { withFileTypes: true }).flatMap((entry) => {
    const path = prefix + entry.name
    if (ignored.some((pattern) => pattern.test(path))) return []
    return entry.isDirectory() ? walk(root, `${path}/`, ignored) : path
  })
}

/**
 * The patterns of a directory's .gitignore, which may use only `*` and `/`. This runs before any package is installed.
 *
 * @type {(root: string, prefix: string) => RegExp[]}
 */
function ignoredIn(root, prefix) {
  const file = join(root, prefix, '.gitignore')
  const lines = existsSync(file) ? (readFileSync(file, 'utf8').match(/^[^#\s].*/gm) ?? []) : []
  return lines.map((line) => {
    const name = line.replace(/\/$/, '')
    const isAnchored = name.includes('/')
    const glob = isAnchored ? prefix + name.replace(/^\//, '') : name
    const source = glob.replaceAll(/[^\w*]/g, '\\$&').replaceAll('*', '[^/]*')
    return new RegExp(`${isAnchored ? '^' : '(^|/)'}${source}$`)
  })
}

/** @type {(items: readonly unknown[], noun: string) => string} */
export function countOf({ length }, noun) {
  return length === 1 ? `1 ${noun}` : `${length} ${noun}s`
}
