// Turns the results of the campaigns on impaired and stale nodes into tables of the manual, with its words for their names.
import { markdownTable } from './page.ts'

const WORDS: Readonly<Record<string, string>> = Object.freeze({
  'state-hangs, leader': 'Its state store hangs',
  'log-hangs, leader': 'Its log hangs',
  'paused, leader': 'Paused',
  'cut-from-peers, leader': 'Cut off from its peers',
  'unplugged, leader': 'Unplugged',
  calls: "The library's calls",
  watches: "The library's watches",
  waiters: "The library's locks",
  commands: 'The command line',
  status: '`balsa status`',
  python: 'The Python example',
  go: 'The Go example',
  'grpc-js': 'A grpc-js channel',
  library: 'The library',
  'etcd-go': "etcd's Go client",
  'etcd-go on etcd': "etcd's Go client, with etcd",
  etcd3: 'etcd3 for Node.js',
  http: 'HTTP with keep-alive',
  'patroni-3': 'Patroni 3.0',
  'patroni-4': 'Patroni 4',
  tcp: 'a TCP proxy',
  nginx: 'nginx',
  haproxy: 'HAProxy',
  hung: 'Hung disk',
  'cut-off': 'Cut off',
  slow: 'Slow',
  'no-majority': 'No majority',
})

/** The fields of a cell from `npm run campaign -- stale-nodes --json` that the page uses. */
export interface StaleCell {
  readonly system: string
  readonly fault: string
  readonly client: string
  readonly entrance: string
  readonly waitsMs: { readonly write: number; readonly watch: number }
}

/** @param grid a row of clients, and then a row of cells for each impairment */
export function impairedTable([head, ...rows]: readonly (readonly string[])[]): string {
  const [title, ...clients] = head!
  // etcd's client may fail calls for a while, so only these losses count as its errors.
  const errorOf = (client: string): string =>
    client.startsWith('etcd-go') ? 'lost its lease or place' : 'a call failed'
  const textOf = (cell: string, client: string): string =>
    cell.replaceAll('*', '').replace('>', 'over').replace('error', errorOf(client)).replace('n/a', '')
  return markdownTable(
    [title!, ...rows.map(([impairment]) => wordsFor(impairment!))],
    clients.map((client, i) => [
      client.split(' via ').map(wordsFor).join(', through '),
      ...rows.map((cells) => textOf(cells[i + 1]!, client)),
    ]),
  )
}

export function staleTable(all: readonly StaleCell[]): string {
  const cells = all.filter(({ entrance }) => entrance === 'service')
  const faults = [...new Set(cells.map(({ fault }) => fault))]
  const textOf = (client: string, fault: string, system: string): string => {
    const cell = cells.find((it) => it.client === client && it.fault === fault && it.system === system)
    return cell ? (Math.max(cell.waitsMs.write, cell.waitsMs.watch) / 1000).toFixed(1) : ''
  }
  return markdownTable(
    [
      'Longest wait (s)',
      ...faults.flatMap((fault) => ['Balsa', 'etcd'].map((system) => `${wordsFor(fault)}: ${system}`)),
    ],
    [...new Set(cells.map(({ client }) => client))].map((client) => [
      wordsFor(client),
      ...faults.flatMap((fault) => ['current', 'etcd'].map((system) => textOf(client, fault, system))),
    ]),
  )
}

function wordsFor(name: string): string {
  const words = WORDS[name]
  if (words === undefined) throw new Error(`the manual has no words for "${name}"`)
  return words
}
