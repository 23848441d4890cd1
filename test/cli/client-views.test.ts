import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  type ClientOrder,
  clientsView,
  hotKeysView,
  slowRequestsView,
} from '../../src/cli/output/client-views.ts'
import { NO_COLORS } from '../../src/cli/output/terminal.ts'
import type { ClientInfo, ClientsReport, HotKey } from '../../src/wire/admin/clients.ts'

function client(name: string, fields: Partial<ClientInfo> = {}): ClientInfo {
  return {
    ...{ id: `n1-${name}`, node: 'n1', address: '10.244.12.133:54321', user: '', name, api: 'balsa' },
    ...{ ageMs: 61_000, watches: 0, leases: 0, requests: 0, requestsPerSecond: 0, closed: false },
    ...{ bytesInPerSecond: 0, bytesOutPerSecond: 0, costMicrosPerSecond: 0, ...fields },
  }
}

function hot(key: string | Buffer, clients: readonly ClientInfo[], fields: Partial<HotKey>): HotKey {
  const rates = { readsPerSecond: 0, writesPerSecond: 0, listsPerSecond: 0, bytesPerSecond: 0 }
  return {
    key: Buffer.from(key),
    truncated: false,
    ...rates,
    clients: clients.map((each) => ({ ...each, ...fields })),
    ...fields,
  }
}

function reportOf(clients: readonly ClientInfo[], fields: Partial<ClientsReport> = {}): ClientsReport {
  const empty = { hotKeys: [], hotPrefixes: [], slowRequests: [], missingNodes: [] }
  return { clients, totalClients: clients.length, ...empty, ...fields }
}

const lister = client('list', { requestsPerSecond: 4, costMicrosPerSecond: 600_000, bytesOutPerSecond: 9e6 })
const hammer = client('ham', { requestsPerSecond: 9000, costMicrosPerSecond: 20_000 })
const steady = client('web', { requestsPerSecond: 50, costMicrosPerSecond: 30_000 })
const watcher = client('see', { watches: 7 })
const report = reportOf([lister, steady, hammer, watcher], {
  hotKeys: [hot('flags/beta', [hammer], { writesPerSecond: 9000 })],
  hotPrefixes: [
    hot('flags/', [hammer], { writesPerSecond: 9000 }),
    hot('orders/', [lister], { readsPerSecond: 4, listsPerSecond: 4 }),
  ],
})

describe('the view of clients', () => {
  it('starts with the most costly and the most frequent, and says what they do, in 80 columns', () => {
    assert.deepEqual(clientsView(report, 'load', 3).lines(80, NO_COLORS), [
      "Top 3 of 4 clients, by load. Cost is the share of one node's time.",
      '',
      'id       name  address        req/s  in/s     out/s   cost  mostly',
      'n1-ham   ham   10.244.12.133  9,000   0 B       0 B  2.0 %  writes flags/beta',
      'n1-list  list  10.244.12.133      4   0 B  8.58 MiB   60 %  lists orders/',
      'n1-web   web   10.244.12.133     50   0 B       0 B  3.0 %  -',
    ])
  })

  it('sums the connections with one IP address, user and name, except in JSON or on request', () => {
    const parts = [1, 2, 3, 4].map((i) =>
      client('app', { id: `n${i}-1`, address: `[::1]:${i}`, requestsPerSecond: i }),
    )
    const others = [
      client('app'),
      client('app', { address: '[::1]:5', user: 'eve' }),
      client('db', { address: '[::1]:6' }),
    ]
    const split = reportOf([...others, ...parts], { hotKeys: [hot('flag', parts, {})] })
    const view = clientsView(split, 'load', 9)
    const lines = view.lines(200, NO_COLORS)
    assert.match(lines[0]!, /^4 clients/)
    assert.match(lines[3]!, /^n4-1 +app +- +\[::1\] +4 .* 10 .* reads flag$/)
    const connections = [...parts.toReversed(), ...others].map((each) => each.address)
    assert.deepEqual(
      (view.json as ClientsReport).clients.map((each) => each.address),
      connections,
    )
    assert.match(clientsView(split, 'load', 9, 'connection').lines(200, NO_COLORS)[0]!, /^7 connections/)
  })

  it('sorts by each measure, and keeps its column on a narrow terminal', () => {
    const firstBy = (order: ClientOrder) =>
      clientsView(report, order, 1).lines(70, NO_COLORS).slice(2).join('\n')
    assert.match(firstBy('cost'), /n1-list/)
    assert.match(firstBy('requests'), /n1-ham/)
    assert.match(firstBy('bytes'), /in\/s +out\/s.*\nn1-list/)
    assert.match(firstBy('watches'), /watches.*\nn1-see .* 7 /)
  })

  it('escapes and shortens names and keys, counting wide characters twice', () => {
    const names = ['\u001b[2J\nn1-9  forged', '日本語'.repeat(30), `pod-${'x'.repeat(90)}-7f9`]
    const clients = names.map((name, i) => client(name, { id: `n1-${i}`, requestsPerSecond: 9 }))
    const hotKeys = [hot(`\u202e${'k'.repeat(200)}`, clients, { readsPerSecond: 27 })]
    const lines = clientsView(reportOf(clients, { hotKeys }), 'load', 9).lines(80, NO_COLORS)
    const rows = lines.slice(3).map((line) => line.replace(/[日本語]/g, '##'))
    assert.deepEqual(
      rows.map((row) => [row.length, row.indexOf('10.244')]),
      Array(3).fill([80, lines[2]!.indexOf('address')]),
    )
    assert.doesNotMatch(rows.join(''), /[\p{Cc}\u202e]/u)
    assert.match(rows[2]!, /pod-x+…x+-7f9 .* reads \\u202ek+…k+$/)
  })
})

describe('the view of hot keys', () => {
  it('shows binary keys in hexadecimal, but not text that was cut within a character', () => {
    const hotKeys = [
      hot(Buffer.of(0xff, 1), [hammer], {}),
      hot(Buffer.from('größ').subarray(0, 5), [], { truncated: true }),
    ]
    const view = hotKeysView(reportOf([], { hotKeys }), 'key', 9)
    assert.match(view.lines(80, NO_COLORS).join('\n'), /^0xff01 .* ham +n1-ham\ngrö… /m)
    assert.match(JSON.stringify(view.json), /"key":"\/wE=".*"encoding":"base64"/)
  })
})

describe('every view', () => {
  it('names the nodes that did not respond, even if it is empty', () => {
    const partial = reportOf([], { missingNodes: [{ node: 'n3', reason: 'unreachable' }] })
    const views = [
      clientsView(partial, 'load', 9),
      hotKeysView(partial, 'prefix', 9),
      slowRequestsView(partial, 9),
    ]
    for (const view of views) {
      assert.deepEqual(view.lines(80, NO_COLORS).slice(1), ['n3 is not included: unreachable'])
      assert.match(JSON.stringify(view.json), /"missingNodes":\[\{"node":"n3"/)
    }
  })
})
