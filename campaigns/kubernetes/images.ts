import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PREVIOUS } from '../release/previous.ts'
import { type Lab, ROOT } from './lab.ts'

/** The latest release, whose chart is upgraded. */
export const CHART_RELEASE = PREVIOUS.commit

export interface ImageOptions {
  /** Build with the Dockerfile, instead of packing the tree's build. */
  readonly dockerfile: boolean
  /** A built tree of `CHART_RELEASE`. */
  readonly old?: string
}

/** Loads an image of this clone, and returns its tag. */
export function loadCurrentImage(lab: Lab, options: ImageOptions): Promise<string> {
  const sources = readFileSync(join(ROOT, 'dist', '.sources'), 'utf8')
  return load(lab, ROOT, `dev-${sources.slice(0, 8)}`, options)
}

/** Loads an image of `CHART_RELEASE`, and returns its tag and its source tree. */
export async function loadRelease(lab: Lab, options: ImageOptions): Promise<{ tag: string; tree: string }> {
  const [release, given] = [CHART_RELEASE, options.old]
  const tree = given ?? join(lab.directory, release)
  if (given === undefined && !existsSync(join(tree, 'dist'))) {
    lab.print(`extracting and building release ${release}`)
    mkdirSync(tree, { recursive: true })
    await lab.run('git', ['archive', '--output', `${tree}.tar`, release])
    await lab.run('tar', ['-xf', `${tree}.tar`, '-C', tree])
    if (!options.dockerfile) await lab.run('npm', ['--prefix', tree, 'run', 'build'])
  }
  return { tag: await load(lab, tree, release, options), tree }
}

/** Why `CHART_RELEASE` is unavailable, or an empty string. */
export async function releaseObstacle(lab: Lab, options: ImageOptions): Promise<string> {
  if (options.old !== undefined) return ''
  return lab.run('git', ['cat-file', '-e', `${CHART_RELEASE}^{commit}`]).then(
    () => '',
    () => `commit ${CHART_RELEASE} is not in this clone; fetch it`,
  )
}

async function load(lab: Lab, tree: string, version: string, options: ImageOptions): Promise<string> {
  const tag = options.dockerfile ? `${version}-dockerfile` : version
  const marker = join(lab.directory, `loaded-${tag}`)
  if (!existsSync(marker)) {
    lab.print(`building and loading balsa:${tag}`)
    await lab.script(options.dockerfile ? 'build' : 'pack', tree, `balsa:${tag}`)
    writeFileSync(marker, '')
  }
  return tag
}
