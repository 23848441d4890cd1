import { CHECKS, findCheck } from '../checks/table.mjs'

/** @typedef {Record<string, [file: string, summary: string]>} Group */

/** @type {Group} */
export const BENCHMARKS = {
  all: ['bench/all/main.ts', 'measure the figures of the manual, and rewrite its tables'],
  load: ['bench/main.ts', 'throughput and latency through the client library (the default)'],
  workloads: ['bench/workloads/main.ts', 'the main comparison with etcd: gets, lists and watched updates'],
  etcd: ['bench/etcd/main.ts', 'small calls, startup and idle cost, beside etcd or another build'],
  large: ['bench/large/main.ts', 'restart, rebuild, back up and load a store of many gigabytes'],
  availability: ['bench/availability/main.ts', 'how long writes stop after a fault'],
  failover: ['bench/failover/main.ts', "errors and latency of etcd's clients when a node fails or is slow"],
  conditions: ['bench/conditions/main.ts', 'regions, packet loss, slow disks and many clients, beside etcd'],
  links: ['bench/links/main.ts', 'bulk transfers on loopback and over a round trip of 30 ms'],
  watches: ['bench/watches.ts', 'event latency with 100,000 watches'],
  restart: ['bench/restart.ts', 'the start of a node after many single writes'],
  profile: ['bench/profile/main.ts', 'CPU profile of the leader under load'],
  echo: ['bench/echo/main.ts', 'cost of an empty gRPC call'],
}

/** @type {Group} */
export const CAMPAIGNS = Object.fromEntries(
  CHECKS.filter(({ isCampaign }) => isCampaign).map(({ name, summary, needs }) => [
    name,
    [`campaigns/${name}/main.ts`, `find ${summary}${needs.length > 0 ? ` (needs ${needs.join(', ')})` : ''}`],
  ]),
)

/** @type {Group} */
const ALL = {
  all: ['scripts/checks/all.mjs', 'run every check, or one --group, with a fresh seed, and write a report'],
}

/** @type {Record<string, { group: Group, noun: string, example: string }>} */
const GROUPS = {
  bench: { group: BENCHMARKS, noun: 'benchmark', example: 'load --ops put,get --in-flight 256' },
  campaign: { group: { ...ALL, ...CAMPAIGNS }, noun: 'campaign', example: 'sim --seeds 1000' },
}

/** @type {Record<string, string>} */
const OTHERS = { explore: 'explore/main.ts', pictures: 'test/browser/pictures.ts' }

/**
 * Finds the TypeScript program behind an npm script.
 *
 * @param {string} script
 * @param {string[]} args
 * @returns {{ file: string, args: string[] } | { help: string, exitCode: number } | undefined} `undefined` if the
 *   script does not run a program
 */
export function findProgram(script, args) {
  if (OTHERS[script] !== undefined) return { file: OTHERS[script], args }
  if (GROUPS[script] === undefined) return undefined
  const { group, noun, example } = GROUPS[script]
  const width = Math.max(...Object.keys(group).map((name) => name.length))
  const help = [
    `Usage: npm run ${script} -- NAME [options]`,
    '',
    ...Object.entries(group).map(([name, [, summary]]) => `  ${name.padEnd(width)}  ${summary}`),
    '',
    `To list a ${noun}'s options: npm run ${script} -- NAME --help`,
    `Example: npm run ${script} -- ${example}`,
  ].join('\n')
  const isDefault = script === 'bench' && (args[0] ?? '-').startsWith('-')
  const [name = 'help', ...rest] = isDefault ? ['load', ...args] : args
  if (['help', '--help', '-h'].includes(name)) return { help, exitCode: 0 }
  const check = script === 'campaign' ? findCheck(name) : undefined
  if (check?.isCampaign === false)
    return {
      help: `"${name}" is a check, not a campaign. Run: npm run check -- --only ${name}`,
      exitCode: 2,
    }
  const [file] = Object.hasOwn(group, name) ? (group[name] ?? []) : []
  if (file === undefined) return { help: `unknown ${noun} "${name}"\n\n${help}`, exitCode: 2 }
  return { file, args: rest }
}
