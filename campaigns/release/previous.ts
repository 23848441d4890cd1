import { join } from 'node:path'
import { INSTALL_MS, run } from '../../test/support/programs.ts'

export const PREVIOUS = Object.freeze({ debianVersion: '1:0.7.0', commit: 'de513933', level: 18 })

/** 0.6.0, the newest release that may not run beside this one. */
export const UNSUPPORTED = Object.freeze({ commit: 'e195fd7c' })

/** Builds an earlier release from Git, in a subdirectory of `dir`, and returns that. */
export async function buildPrevious(
  dir: string,
  { commit }: { readonly commit: string } = PREVIOUS,
): Promise<string> {
  const tree = join(dir, commit)
  const root = join(import.meta.dirname, '..', '..')
  await run('git', ['archive', `--prefix=${commit}/`, '--output', `${tree}.tar`, commit], { cwd: root })
  await run('tar', ['-xf', `${tree}.tar`], { cwd: dir })
  await run('npm', ['run', 'build'], { cwd: tree, timeoutMs: INSTALL_MS })
  return tree
}
