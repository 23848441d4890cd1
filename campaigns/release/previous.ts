import { join } from 'node:path'
import { INSTALL_MS, run } from '../../test/support/programs.ts'

export const PREVIOUS = { version: '0.3.0', commit: 'c1ab673b', level: 11 }

/** Builds the previous release from Git, in a subdirectory of `dir`, and returns that. */
export async function buildPrevious(dir: string): Promise<string> {
  const { commit } = PREVIOUS
  const tree = join(dir, commit)
  const root = join(import.meta.dirname, '..', '..')
  await run('git', ['archive', `--prefix=${commit}/`, '--output', `${tree}.tar`, commit], { cwd: root })
  await run('tar', ['-xf', `${tree}.tar`], { cwd: dir })
  await run('npm', ['run', 'build'], { cwd: tree, timeoutMs: INSTALL_MS })
  return tree
}
