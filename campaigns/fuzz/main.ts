// Runs Jazzer.js against the parsers for HTTP/2, HPACK, protobuf, JSON, bbolt, backups, the archive and LevelDB's
// files. The seeds are the tests' own inputs, and the targets repair checksums so that mutations reach the code behind
// them.
//
// An input fails if it causes an undocumented error, takes 3 s of CPU, never finishes, or leaves more than 32 MiB plus
// 200 times its size allocated. It is then saved in .cache/fuzz/findings. Inputs have at most 80 KiB, so the campaign
// can miss costs that only show in larger ones.
//
// The first run installs Jazzer.js into .cache/fuzz. On Linux it needs glibc 2.38; on an older x64 system, the campaign
// installs a private copy with micromamba. If neither is available, the campaign is skipped with a notice.
import { Command, InvalidArgumentError, Option } from 'commander'
import { readFileSync } from 'node:fs'
import { install } from './install.ts'
import { fuzz } from './jazzer.ts'
import { check, type Target } from './target.ts'
import { PARSERS, TARGETS } from './targets/index.ts'

interface Flags {
  readonly only?: readonly Target[]
  readonly seconds: number
  readonly replay?: string
}

const NAMES = Object.entries(PARSERS)
  .map(([parser, targets]) =>
    targets.length === 1 ? parser : `${parser} (${targets.map(({ name }) => name).join(', ')})`,
  )
  .join(', ')

function parseTargets(text: string): Target[] {
  return text.split(',').flatMap((name) => {
    const targets = TARGETS.filter((each) => each.name === name || parserOf(each) === name)
    if (targets.length === 0) throw new InvalidArgumentError(`Choose from: ${NAMES}.`)
    return targets
  })
}

function parserOf(target: Target): string {
  return Object.keys(PARSERS).find((parser) => PARSERS[parser]!.includes(target))!
}

function parseSeconds(text: string): number {
  if (!/^[1-9]\d{0,6}$/.test(text)) throw new InvalidArgumentError('Must be a positive integer.')
  return Number(text)
}

async function fuzzAll(targets: readonly Target[], secondsPerParser: number): Promise<void> {
  const installation = install()
  if ('problem' in installation) {
    console.log(`######## SKIPPED: fuzz: cannot install Jazzer.js: ${installation.problem} ########`)
    console.log(`0 passed, 0 failed, ${targets.length} skipped`)
    return
  }
  let failed = 0
  for (const target of targets) {
    const { name } = target
    const seconds = secondsPerParser / targets.filter((each) => parserOf(each) === parserOf(target)).length
    const run = await fuzz(installation.node, target, seconds)
    if ('inputs' in run) {
      const counts = `${String(run.inputs).padStart(9)} inputs in ${seconds.toFixed(1)} s of CPU`
      console.log(`${name.padEnd(17)}${counts}, edges ${run.edges.join(' -> ')}`)
      continue
    }
    failed++
    const { failure, input } = run
    const replay = input === undefined ? '' : `; npm run campaign -- fuzz --only ${name} --replay ${input}`
    console.log(`${failure}\nfailed: fuzz, ${name}${replay}`)
  }
  console.log(`${targets.length - failed} passed, ${failed} failed, 0 skipped`)
  process.exitCode = failed > 0 ? 1 : 0
}

const program = new Command('npm run campaign -- fuzz')
  .description(
    "Fuzzes Balsa's parsers with coverage guidance, one after another. The corpus is kept in .cache/fuzz.",
  )
  .option('--only <names>', `comma-separated parsers or targets: ${NAMES}`, parseTargets)
  .option('--seconds <seconds>', 'CPU time for each parser, shared by its targets', parseSeconds, 600)
  .addOption(new Option('--short', 'the same as --seconds 2').implies({ seconds: 2 }))
  .option('--replay <file>', 'run one saved input, without the fuzzer; requires --only')
const { only, seconds, replay } = program.parse().opts<Flags>()

if (replay === undefined) await fuzzAll(only ?? TARGETS, seconds)
else if (only?.length !== 1) program.error('error: --replay requires --only with one target')
else {
  await check(only[0]!, readFileSync(replay))
  console.log('1 passed, 0 failed, 0 skipped')
}
