import { join } from 'node:path'
import { INSTALL_MS, run } from '../../test/support/programs.ts'

export interface Release {
  readonly debianVersion: string
  readonly commit: string
  readonly level: number
}

export const PREVIOUS: Release = { debianVersion: '1:0.7.0', commit: 'de513933', level: 18 }

/** Its nodes crash if their files are replaced, so the Debian package's scripts treat it specially. */
export const RELEASE_0_3: Release = { debianVersion: '0.3.0', commit: 'c1ab673b', level: 11 }

/** Builds an earlier release from Git, in a subdirectory of `dir`, and returns that. */
export async function buildPrevious(
  dir: string,
  { commit }: Pick<Release, 'commit'> = PREVIOUS,
): Promise<string> {
  const tree = join(dir, commit)
  const root = join(import.meta.dirname, '..', '..')
  await run('git', ['archive', `--prefix=${commit}/`, '--output', `${tree}.tar`, commit], { cwd: root })
  await run('tar', ['-xf', `${tree}.tar`], { cwd: dir })
  await run('npm', ['run', 'build'], { cwd: tree, timeoutMs: INSTALL_MS })
  return tree
}
