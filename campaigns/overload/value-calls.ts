import { methodsOf, type UnaryMethod } from '../../bench/clusters/unary.ts'
import type { BalsaClient } from '../../src/index.ts'
import { keyOf } from './data.ts'
import { ETCD } from './etcd-api.ts'
import { grpcCalls, jsonCall, type Outcome, type SlowReader } from './slow-readers.ts'
import { HTTP_PATHS } from '../../src/api/etcd/json/paths.ts'

/** The number of values of 1 MiB under `blobs/`. */
export const BLOBS = 128

/** The name of an election whose leader has a value of 1 MiB. */
export const ELECTION = 'election'

/** What a client's requests can refer to. */
export interface Situation {
  /** Differs between all concurrent calls. */
  readonly number: number
  /** The revision that wrote the first blob, and the one after the last. */
  readonly first: number
  readonly next: number
}

/** One way to make a node return large values. */
export interface ValueCall {
  readonly name: string
  /** The gRPC path, or the console's method. */
  readonly method: string
  readonly clients: number
  /** Concurrent calls per client. Default: 1. */
  readonly calls?: number
  /** True if the blobs must be written again afterward. */
  readonly writes?: boolean
  /** True if a node may refuse every one of the calls. */
  readonly isTooLarge?: boolean
  /** True if every call must complete. Otherwise a node may drop some of the slow readers. */
  readonly isPaced?: boolean
  /** Runs once the calls are under way. */
  readonly change?: (client: BalsaClient) => Promise<unknown>
  run(reader: SlowReader, situation: Situation, client: BalsaClient): Promise<Outcome[]>
}

type Shape = Omit<ValueCall, 'name' | 'method' | 'run'>
type RequestOf = (situation: Situation) => object

const KV = methodsOf('balsa/v1/kv.proto', 'balsa.v1.Kv')
const ELECTIONS = methodsOf('etcd/election.proto', 'v3electionpb.Election')

const END = Buffer.from('blobs0')
const blob = (number: number): Buffer => keyOf('blobs', number % BLOBS)
/** Three blobs, which is as much as a response without pages can hold. */
const three = (number: number) => ({ from: blob((number % 42) * 3), to: blob((number % 42) * 3 + 3) })
const etcdThree = (number: number) => ({ key: three(number).from, rangeEnd: three(number).to })
const ALL = { key: blob(0), rangeEnd: END }

const FEW: Shape = { clients: 3 }
const MANY: Shape = { clients: 42, calls: 3 }
const CROWD: Shape = { clients: 200, isPaced: true }
const WRITERS: Shape = { ...MANY, writes: true }

function grpc(name: string, method: UnaryMethod, shape: Shape, requestOf: RequestOf): ValueCall {
  const run: ValueCall['run'] = (reader, situation) =>
    grpcCalls(reader, method, (call) =>
      requestOf({ ...situation, number: situation.number + call * shape.clients }),
    )
  return { name, method: method.path, ...shape, run }
}

/** HTTP/1.1 needs a connection for each concurrent call. */
function json(name: string, method: string, path: string, shape: Shape, requestOf: RequestOf): ValueCall {
  const clients = Math.min(BLOBS, shape.clients * (shape.calls ?? 1))
  return {
    name,
    method,
    ...shape,
    clients,
    run: (reader, situation) => jsonCall(reader, path, requestOf(situation)),
  }
}

/** Through gRPC, and through the JSON gateway. */
function etcd(name: string, method: UnaryMethod, shape: Shape, requestOf: RequestOf): ValueCall[] {
  const post = HTTP_PATHS[method.path]![0]!
  return [
    grpc(`etcd-${name}`, method, shape, requestOf),
    json(`json-${name}`, method.path, post, shape, requestOf),
  ]
}

function inConsole(method: string, requestOf: RequestOf): ValueCall {
  return json(`console-${method}`, method, `/console/api/${method}`, MANY, requestOf)
}

function library(name: string, call: (client: BalsaClient, number: number) => Promise<unknown>): ValueCall {
  const run: ValueCall['run'] = async (_reader, { number }, client) => {
    await call(client, number)
    return ['complete']
  }
  return { name: `library-${name}`, method: KV.Exchange!.path, clients: BLOBS, run }
}

/** Each client watches from another key or revision, so that they cannot share their messages. */
function watches(
  name: string,
  shape: Shape,
  startOf: (situation: Situation) => [blob: number, revision: number],
): ValueCall[] {
  return [
    grpc(`balsa-watch-${name}`, KV.Watch!, { ...shape, isTooLarge: false }, (situation) => {
      const [from, revision] = startOf(situation)
      return { from: blob(from), to: END, revision, previous: true }
    }),
    ...etcd(`watch-${name}`, ETCD.watch.Watch!, shape, (situation) => {
      const [from, startRevision] = startOf(situation)
      const fragment = situation.number % 2 === 0
      const filters = situation.number % 3 === 2 && shape.writes !== true ? [1] : []
      return {
        createRequest: { key: blob(from), rangeEnd: END, startRevision, prevKv: true, fragment, filters },
      }
    }),
  ]
}

const DELETE_ALL = { writes: true, change: (client: BalsaClient) => client.deleteRange({ prefix: 'blobs/' }) }

/** A test checks that these cover every method whose response can hold a value. */
export const VALUE_CALLS: readonly ValueCall[] = [
  grpc('balsa-get', KV.Get!, CROWD, ({ number }) => ({ key: blob(number) })),
  grpc('balsa-get-past', KV.Get!, MANY, ({ number, next }) => ({ key: blob(number), revision: next - 1 })),
  grpc('balsa-get-many', KV.GetMany!, MANY, ({ number }) => ({
    keys: [0, 1, 2].map((i) => blob(number + i)),
  })),
  grpc('balsa-range', KV.Range!, MANY, ({ number }) => ({ range: { from: blob(number), to: END } })),
  grpc('balsa-history', KV.Range!, MANY, ({ number }) => ({
    range: { from: blob(number), to: Buffer.concat([blob(number), Buffer.of(0)]), changes: true },
  })),
  grpc('balsa-failed-swap', KV.CompareAndSwap!, MANY, ({ number }) => ({ key: blob(number), absent: true })),
  grpc('balsa-txn-range', KV.Transaction!, { clients: 100 }, ({ number }) => ({
    transaction: { then: [{ transaction: { then: [{ range: three(number) }] } }] },
  })),
  library('get', (client, number) => client.get(blob(number))),
  library('get-many', (client, number) => client.getMany([0, 1, 2].map((i) => blob(number + i)))),
  ...etcd('get', ETCD.kv.Range!, CROWD, ({ number }) => ({ key: blob(number) })),
  ...etcd('range', ETCD.kv.Range!, FEW, () => ALL),
  grpc('etcd-range-stream', ETCD.kv.RangeStream!, FEW, () => ALL),
  ...etcd('sort', ETCD.kv.Range!, { clients: 5 }, ({ number }) => ({
    ...ALL,
    sortTarget: number,
    sortOrder: 2,
  })),
  ...etcd('sort-limit', ETCD.kv.Range!, FEW, () => ({ ...ALL, sortTarget: 4, sortOrder: 1, limit: 20 })),
  ...etcd('read-txn', ETCD.kv.Txn!, FEW, () => ({
    success: [{ requestTxn: { success: [{ requestRange: ALL }] } }],
  })),
  ...etcd('txn-range', ETCD.kv.Txn!, MANY, ({ number }) => ({
    success: [
      { requestPut: { key: END } },
      { requestTxn: { success: [{ requestRange: etcdThree(number) }] } },
    ],
  })),
  ...etcd('delete-all', ETCD.kv.DeleteRange!, { ...FEW, isTooLarge: true }, () => ({ ...ALL, prevKv: true })),
  ...etcd('leader', ELECTIONS.Leader!, MANY, () => ({ name: Buffer.from(ELECTION) })),
  ...etcd('observe', ELECTIONS.Observe!, CROWD, () => ({ name: Buffer.from(ELECTION) })),
  inConsole('readKey', ({ number }) => ({ key: blob(number).toString(), seen: 0 })),
  inConsole('keyChange', ({ number, first }) => ({ key: blob(number).toString(), revision: first + number })),
  inConsole('saveKey', ({ number }) => ({ key: blob(number).toString(), base64: '', seen: 1 })),
  inConsole('deleteKey', ({ number }) => ({ key: blob(number).toString(), seen: 1 })),
  ...watches('history', FEW, ({ number, first }) => [number, first]),
  ...watches('crowd', { clients: 100 }, ({ number, first }) => [0, first + BLOBS - 4 - (number % 8)]),
  ...watches('delete-all', { ...FEW, ...DELETE_ALL, isTooLarge: true }, ({ number, next }) => [number, next]),
  ...watches('delete-parts', { clients: 28, ...DELETE_ALL }, ({ number, next }) => [
    BLOBS - 1 - number,
    next,
  ]),
  grpc('balsa-put', KV.Put!, WRITERS, ({ number }) => ({ key: blob(number), previous: true })),
  grpc('balsa-delete', KV.Delete!, WRITERS, ({ number }) => ({ key: blob(number), previous: true })),
  ...etcd('put', ETCD.kv.Put!, WRITERS, ({ number }) => ({ key: blob(number), prevKv: true })),
  ...etcd('delete-three', ETCD.kv.DeleteRange!, WRITERS, ({ number }) => ({
    ...etcdThree(number),
    prevKv: true,
  })),
]
