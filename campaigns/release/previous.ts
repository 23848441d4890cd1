import { join } from 'node:path'
import { INSTALL_MS, run } from '../../test/support/programs.ts'

export interface Release {
  readonly debianVersion: string
  readonly commit: string
  readonly level: number
}

export const PREVIOUS: Release & { readonly peerFeatures: readonly string[] } = {
  debianVersion: '1:0.6.0',
  commit: 'e195fd7c',
  level: 17,
  // Its `FEATURES` in src/transport/hello.ts.
  peerFeatures: [
    'transfer',
    'read-index',
    'ping',
    'forward',
    'lifecycle',
    'write-tag',
    'read-pipeline',
    'recent-wait',
  ],
}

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
