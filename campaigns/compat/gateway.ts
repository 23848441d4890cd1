import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { setTimeout } from 'node:timers/promises'
import { startNode, type Checks, type Suite } from './suite.ts'

/** The JSON gateway, as used by Patroni and curl. Responses must match etcd 3.7 exactly. */
export const gateway: Suite = {
  name: 'gateway',
  needs: 'nothing',
  async run(checks) {
    await testGateway(checks, sendHttp1)
    await testGateway(checks, sendHttp2)
  },
}

type Send = (
  url: string,
  request: { method: string; headers: Record<string, string>; body: string | undefined; signal: AbortSignal },
) => Promise<{ readonly status: number; readonly type: string; readonly chunks: AsyncIterable<Uint8Array> }>

const sendHttp1: Send = async (url, { body, ...request }) => {
  const response = await fetch(url, { ...request, ...(body !== undefined && { body }) })
  const type = response.headers.get('content-type') ?? ''
  return { status: response.status, type, chunks: response.body! }
}

const sendHttp2: Send = async (url, { method, headers, body, signal }) => {
  const { origin, pathname } = new URL(url)
  const session = connect(origin)
  const stream = session.request({ ':method': method, ':path': pathname, ...headers }, { signal })
  stream.on('close', () => session.close()).end(body)
  const [response] = (await once(stream, 'response')) as [Record<string, unknown>]
  return { status: Number(response[':status']), type: String(response['content-type']), chunks: stream }
}

interface GatewayResponse {
  readonly status: number
  readonly type: string
  readonly text: string
}

interface CallOptions {
  readonly headers?: Readonly<Record<string, string>>
  /** Runs once the first line of a stream has arrived. */
  readonly meanwhile?: () => Promise<unknown>
}

/** Maps gRPC status codes to HTTP status codes. */
const HTTP_STATUS: Readonly<Record<number, number>> = { 3: 400, 5: 404, 9: 400, 11: 400, 12: 501, 16: 401 }

/** A stream is considered complete after being idle this long. */
const IDLE_MS = 300

const DIR = { key: base64('/s/'), range_end: base64('/s0') }
const KEY = base64('/s/leader')
const EMPTY = base64('/s/empty')
const [N1, N2] = [base64('n1'), base64('n2')]
const ROOT = { name: 'root', password: 'p' }
const NO_USER = refused(3, 'etcdserver: user name is empty')

async function testGateway(checks: Checks, send: Send): Promise<void> {
  const version = send === sendHttp2 ? ' by HTTP/2' : ''
  const call = createCaller(send)
  await using cluster = await startNode()
  const url = `http://${cluster.nodes[0]!.clientAddress}`
  const get = (path: string, expected: GatewayResponse): Promise<boolean> =>
    checks.check(`GET ${path}${version}`, async () =>
      assert.deepEqual(await call(url + path, undefined, 0), expected),
    )
  const post = (path: string, body: object | string, expected: GatewayResponse, options?: CallOptions) => {
    const text = typeof body === 'string' ? body : JSON.stringify(body)
    const lines = expected.text.split('\n').length - 1
    return checks.check(`POST ${path}${version} ${text}`, async () =>
      assert.deepEqual(await call(url + path, text, lines, options), expected),
    )
  }

  await get('/version', json({ etcdserver: '3.7.4', etcdcluster: '3.7.0', storage: '3.7.0' }))
  await get('/health', plain(200, '{"health":"true","reason":""}'))
  await post('/version', {}, plain(405, 'Method Not Allowed\n'))
  const member = { ID: 'N', name: 'n1', peerURLs: ['URL'], clientURLs: ['URL'] }
  await post('/v3/cluster/member/list', {}, json({ header: header(), members: [member] }))
  const raft = { leader: 'N', raftIndex: 'N', raftTerm: 'N', raftAppliedIndex: 'N', dbSizeInUse: 'N' }
  const storage = { storageVersion: '3.7.0', dbSizeQuota: '2147483648', downgradeInfo: {} }
  await post('/v3/maintenance/status', {}, at(1, { version: '3.7.4', dbSize: 'N', ...raft, ...storage }))
  await post('/v3/nosuch', {}, refused(5, 'Not Found'))
  await get('/v3/kv/range', refused(12, 'Method Not Allowed'))
  await post('/v3/kv/range', { ...DIR, serializable: true }, at(1))

  await post('/v3/lease/grant', { TTL: 30, ID: 77 }, at(1, { ID: '77', TTL: '30' }))
  await post('/v3/lease/grant', { TTL: 30, ID: '77' }, refused(9, 'etcdserver: lease already exists'))
  await post('/v3/lease/keepalive', { ID: '77' }, stream({ header: header(1), ID: '77', TTL: '30' }))
  await post('/v3/lease/keepalive', { ID: '78' }, stream({ header: header(1), ID: '78' }))
  await post('/v3/lease/timetolive', { ID: '78' }, at(1, { ID: '78', TTL: '-1' }))
  await post('/v3/lease/revoke', { ID: '78' }, refused(5, 'etcdserver: requested lease not found'))

  const isNew = { key: KEY, target: 'CREATE', create_revision: '0' }
  const take = { request_put: { key: KEY, value: N1, lease: '77' } }
  const steal = { request_put: { key: KEY, value: N1 } }
  const wasPut = (revision: number) => ({
    succeeded: true,
    responses: [{ response_put: { header: { revision: `${revision}` } } }],
  })
  await post('/v3/kv/txn', { compare: [isNew], success: [take] }, at(2, wasPut(2)))
  await post('/v3/kv/txn', { compare: [isNew], success: [take] }, at(2))
  await post(
    '/v3/kv/txn',
    {
      compare: [{ key: KEY, target: 'VALUE', value: N2 }],
      success: [steal],
      failure: [{ request_txn: { compare: [isNew], success: [steal] } }],
    },
    at(2, { responses: [{ response_txn: { header: {} } }] }),
  )
  const isSecond = { key: KEY, target: 'MOD', mod_revision: '2' }
  await post('/v3/kv/txn', { compare: [isSecond], success: [take] }, at(3, wasPut(3)))

  const noLease = refused(5, 'etcdserver: requested lease not found')
  await post('/v3/kv/put', { key: KEY, value: N1, lease: '78' }, noLease)
  await post('/v3/kv/put', { key: '', value: 'YQ==' }, refused(3, 'etcdserver: key is not provided'))
  const noBytes = refused(3, 'proto: (line 1:8): invalid value for bytes field key: "!!"')
  await post('/v3/kv/put', { key: '!!', value: 'YQ==' }, noBytes)
  const noJson = refused(3, "invalid character 'b' looking for beginning of object key string")
  await post('/v3/kv/put', '{bad', noJson)
  await post('/v3/kv/put', { key: EMPTY, nosuch: 1 }, at(4))
  const before = { key: EMPTY, create_revision: '4', mod_revision: '4', version: '1' }
  await post('/v3/kv/put', { key: EMPTY, value: '', prevKv: true }, at(5, { prev_kv: before }))

  const empty = { key: EMPTY, create_revision: '4', mod_revision: '5', version: '2' }
  const leader = {
    ...{ key: KEY, create_revision: '2', mod_revision: '3', version: '2' },
    ...{ value: N1, lease: '77' },
  }
  const firstOfTwo = at(5, { kvs: [empty], more: true, count: '2' })
  await post('/v3/kv/range', { key: DIR.key, rangeEnd: DIR.range_end, limit: 1 }, firstOfTwo)
  await post('/v3/kv/range', { ...DIR, limit: '1', sort_order: 'DESCEND', sort_target: 1 }, firstOfTwo)
  const noBoolean = refused(3, 'proto: (line 1:38): invalid value for bool field serializable: "true"')
  await post('/v3/kv/range', { key: KEY, serializable: 'true' }, noBoolean)
  const future = refused(11, 'etcdserver: mvcc: required revision is a future revision')
  await post('/v3/kv/range', { key: KEY, revision: 99 }, future)
  await post('/v3beta/kv/range', { key: KEY }, at(5, { kvs: [leader], count: '1' }))

  await post(
    '/v3/watch',
    { create_request: { ...DIR, start_revision: '3', filters: [] } },
    stream(
      { header: header(5), created: true },
      { header: header(5), events: [{ kv: leader }, { kv: before }, { kv: empty }] },
      { header: header(6), events: [{ type: 'DELETE', kv: { key: KEY, mod_revision: '6' } }] },
    ),
    { meanwhile: () => call(`${url}/v3/kv/deleterange`, JSON.stringify({ key: KEY }), 0) },
  )
  await post('/v3/kv/compaction', { revision: '3' }, at(6))
  const compacted = refused(11, 'etcdserver: mvcc: required revision has been compacted')
  await post('/v3/kv/range', { key: KEY, revision: 2 }, compacted)
  await post(
    '/v3/watch',
    { create_request: { key: KEY, start_revision: '1' } },
    stream({ header: header(6), created: true }, { header: header(), canceled: true, compact_revision: '3' }),
  )
  const isMine = { key: KEY, target: 'VALUE', value: N1 }
  const release = { request_delete_range: { key: KEY } }
  await post('/v3/kv/txn', { compare: [isMine], success: [release] }, at(6))
  await post('/v3/kv/deleterange', DIR, at(7, { deleted: '1' }))

  await post('/v3/auth/authenticate', ROOT, refused(9, 'etcdserver: authentication is not enabled'))
  await post('/v3/auth/user/add', ROOT, at(7))
  await post('/v3/auth/role/add', { name: 'root' }, at(7))
  await post('/v3/auth/user/grant', { user: 'root', role: 'root' }, at(7))
  await post('/v3/auth/enable', {}, at(7))
  await post('/v3/kv/range', { key: KEY }, NO_USER)
  const wrong = refused(3, 'etcdserver: authentication failed, invalid user ID or password')
  await post('/v3/auth/authenticate', { ...ROOT, password: 'wrong' }, wrong)
  await post('/v3/auth/authenticate', ROOT, at(7, { token: 'T' }))
  const login = await fetch(`${url}/v3/auth/authenticate`, { method: 'POST', body: JSON.stringify(ROOT) })
  const headers = { authorization: ((await login.json()) as { token: string }).token }
  await post('/v3/kv/range', { key: KEY }, at(7), { headers })
  const badToken = refused(16, 'etcdserver: invalid auth token')
  await post('/v3/kv/range', { key: KEY }, badToken, { headers: { authorization: 'wrong' } })
  await post('/v3/cluster/member/list', {}, NO_USER)
  const why = 'rpc error: code = InvalidArgument desc = etcdserver: user name is empty'
  const canceled = { watch_id: '-1', created: true, canceled: true, cancel_reason: why }
  await post('/v3/watch', { create_request: { key: KEY } }, stream({ header: header(7), ...canceled }))
  await post('/v3/lease/grant', { TTL: 30 }, NO_USER)
  await post('/v3/auth/disable', {}, at(7), { headers })
  await post('/v3/lease/revoke', { ID: 77 }, at(7))
}

/**
 * Sends a request and masks what varies between clusters. @param lines the number of lines to expect from a stream
 */
type Call = (
  url: string,
  body: string | undefined,
  lines: number,
  options?: CallOptions,
) => Promise<GatewayResponse>

function createCaller(send: Send): Call {
  return async (url, body, lines, options = {}) => {
    const enough = new AbortController()
    const { status, type, chunks } = await send(url, {
      method: body === undefined ? 'GET' : 'POST',
      headers: { 'content-type': 'application/json', ...options.headers },
      body,
      signal: AbortSignal.any([enough.signal, AbortSignal.timeout(10_000)]),
    })
    let text = ''
    let other: Promise<unknown> | undefined
    try {
      for await (const chunk of chunks) {
        text += Buffer.from(chunk).toString()
        other ??= options.meanwhile?.()
        if (lines > 0 && text.split('\n').length > lines) void setTimeout(IDLE_MS).then(() => enough.abort())
      }
    } catch (error) {
      // A watch never ends on its own.
      if (!enough.signal.aborted) throw error
    }
    await other
    return { status, type, text: masked(text) }
  }
}

function masked(text: string): string {
  return text
    .replace(/"(\w+_id|ID|leader|dbSize|dbSizeInUse)":"\d{4,}"/g, '"$1":"N"')
    .replace(/"(raft_term|raftTerm|raftIndex|raftAppliedIndex)":"\d+"/g, '"$1":"N"')
    .replace(/"token":"[^"]+"/, '"token":"T"')
    .replace(/http:\/\/[\d.:]+/g, 'URL')
}

function header(revision?: number): object {
  const ids = { cluster_id: 'N', member_id: 'N' }
  return { ...ids, ...(revision !== undefined && { revision: `${revision}` }), raft_term: 'N' }
}

/** The response of a store at this revision. */
function at(revision: number, more: object = {}): GatewayResponse {
  return json({ header: header(revision), ...more })
}

function json(answer: object, status = 200): GatewayResponse {
  return { status, type: 'application/json', text: JSON.stringify(answer) }
}

function stream(...results: readonly object[]): GatewayResponse {
  return { ...json({}), text: results.map((result) => `${JSON.stringify({ result })}\n`).join('') }
}

function plain(status: number, text: string): GatewayResponse {
  return { status, type: 'text/plain; charset=utf-8', text }
}

function refused(code: number, message: string): GatewayResponse {
  return json({ code, message }, HTTP_STATUS[code])
}

function base64(text: string): string {
  return Buffer.from(text).toString('base64')
}
