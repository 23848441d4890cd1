import { copyFileSync, existsSync, linkSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import * as path from 'node:path'
import { StopError } from '../../src/common/errors.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { Rng } from '../sim/engine/rng.ts'
import { type Comparison, contentComparison, type Layout } from './content.ts'
import { corrupt, FILE_CLASSES, type Corruption } from './corruption.ts'
import { makeImage, type Image } from './images.ts'
import { largeComparison } from './large-store.ts'

export type Verdict = 'detected' | 'harmless' | 'missed'

export interface Outcome extends Corruption {
  /** Together with the seed, identifies the case for replay. */
  readonly number: number
  readonly verdict: Verdict
  /** The error, or how the content differs. */
  readonly detail: string
}

export interface CampaignOptions {
  readonly seed: number
  readonly count: number
  /** Of a `large` store, which starts without verifying its values, only the state's tables are damaged. */
  readonly layout?: Layout
  /** Run only this case. */
  readonly only?: number | undefined
  readonly onOutcome?: (outcome: Outcome) => void
}

/** The exit codes with which a node refuses a damaged or foreign directory. */
const REFUSALS: readonly number[] = [4, 7]

/**
 * Damages copies of a data directory, one file at a time, and opens each as a starting node would. The node must
 * either refuse it or find the logical content unchanged.
 */
export async function runCampaign(options: CampaignOptions): Promise<Outcome[]> {
  const { seed, count, layout = 'single', only } = options
  const large = layout === 'large'
  const parent = temporaryDirectory()
  const image = await makeImage(parent, seed, undefined, layout)
  const reference = path.join(parent, 'reference')
  copyImage(image.directory, reference)
  const comparison = await (large ? largeComparison : contentComparison)(reference)
  const present = Object.keys(FILE_CLASSES).filter((name) => FILE_CLASSES[name]!(image.directory).length > 0)
  const classes = large ? ['state tables'] : present
  const outcomes: Outcome[] = []
  for (let number = 0; number < count; number++) {
    if (only !== undefined && number !== only) continue
    const fileClass = classes[number % classes.length]!
    const outcome = await runCase(
      image,
      comparison,
      { number, fileClass, seed },
      path.join(parent, `case-${number}`),
    )
    options.onOutcome?.(outcome)
    outcomes.push(outcome)
  }
  comparison.close?.()
  return outcomes
}

async function runCase(
  image: Image,
  comparison: Comparison,
  { number, fileClass, seed }: { number: number; fileClass: string; seed: number },
  directory: string,
): Promise<Outcome> {
  copyImage(image.directory, directory)
  const corruption = corrupt(directory, image, fileClass, Rng.of(seed, `case ${number}`))
  try {
    const differs = await comparison.compare(directory)
    const { stray } = corruption
    if (stray !== undefined && !existsSync(path.join(directory, stray))) differs.push(`${stray} is gone`)
    const verdict = differs.length === 0 ? 'harmless' : 'missed'
    return { ...corruption, number, verdict, detail: differs.join(', ') }
  } catch (error) {
    const refused =
      error instanceof StopError && REFUSALS.includes(error.exitCode) && corruption.stray === undefined
    return { ...corruption, number, verdict: refused ? 'detected' : 'missed', detail: String(error) }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** LevelDB tables are immutable, so copies can share them. */
function copyImage(from: string, to: string): void {
  mkdirSync(to)
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const source = path.join(from, entry.name)
    const target = path.join(to, entry.name)
    if (entry.isDirectory()) copyImage(source, target)
    else if (entry.name.endsWith('.ldb')) linkSync(source, target)
    else copyFileSync(source, target)
  }
}
