import { Command } from 'commander'
import { type Finding, MAX_SLICE_WORK, MAX_WORK_PER_ITEM, measure } from './search.ts'

/** With up to four groups, a transaction stays within the limit of 10,000 items. */
const COUNT = 2000

/** The number of the worst requests to print, by each measure. */
const SHOWN = 5

const { seed, seeds } = new Command('npm run campaign -- transaction-cost')
  .description(
    'Searches for valid transactions that do too much work in one slice, or for their size. It counts work, and does not time it.',
  )
  .option('--seed <number>', 'first seed', Number, 1)
  .option('--seeds <count>', 'number of transactions', Number, 300)
  .parse()
  .opts<{ seed: number; seeds: number }>()

const findings: Finding[] = []
for (let i = 0; i < seeds; i++) {
  findings.push(await measure(seed + i, COUNT))
  if (findings.length % 100 === 0) console.log(`${findings.length} of ${seeds}`)
}
let violations = 0
for (const [name, title, limit] of [
  ['maxSliceWork', 'work in one slice', MAX_SLICE_WORK],
  ['workPerItem', 'work per item and key', MAX_WORK_PER_ITEM],
] as const) {
  console.log(`most ${title} (limit ${limit}):`)
  for (const finding of findings.toSorted((a, b) => b[name] - a[name]).slice(0, SHOWN))
    console.log(`${finding[name].toFixed(0).padStart(8)}  seed ${finding.seed}: ${finding.shape}`)
  violations += findings.filter((finding) => finding[name] > limit).length
}
console.log(
  `transactions: ${seeds}, refused: ${findings.filter(({ isRefused }) => isRefused).length}, violations: ${violations}`,
)
process.exitCode = violations > 0 ? 1 : 0
