import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { after, before, describe, it } from 'node:test'
import {
  GATEWAY_FIELDS,
  gatewayOutcomes,
  type GatewayOutcomes,
  RECORDED_OUTCOMES,
} from '../../../campaigns/compare-etcd/gateway.ts'
import { JsonCodec } from '../../../src/api/etcd/json/codec.ts'
import { loadEtcdProtos, type Method } from '../../../src/api/etcd/messages.ts'
import { startLiveNode, type LiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'

interface MessageType {
  readonly field: readonly { readonly name: string; readonly type: string; readonly label: string }[]
}

describe("etcd's JSON", () => {
  const protos = loadEtcdProtos()
  const codec = new JsonCodec(protos)

  it('preserves every 64-bit integer exactly, as a number and as a string', () => {
    const methods = Object.entries(protos).flatMap(([name, definition]) =>
      'format' in definition
        ? []
        : Object.values(definition).map((method) => [name.split('.')[0]!, method as Method] as const),
    )
    const requests = new Map(
      methods.map(([scope, method]) => {
        const { type } = (method as unknown as { requestType: { type: { name: string } } }).requestType
        return [`${scope}.${type.name}`, method]
      }),
    )
    let count = 0
    for (const [name, definition] of Object.entries(protos)) {
      for (const { name: field, type, label } of (definition.type as MessageType | undefined)?.field ?? []) {
        if (!/^TYPE_U?INT64$/.test(type)) continue
        const isSigned = type === 'TYPE_INT64'
        for (const digits of isSigned
          ? ['9223372036854775807', '-9223372036854775808', '2878297581972350612', '9007199254740993']
          : ['18446744073709551615', '9007199254740993']) {
          for (const written of [digits, `"${digits}"`, `${digits}.0`, `${digits}0e-1`, `"${digits}.0"`]) {
            const isList = label === 'LABEL_REPEATED'
            const message = codec.read(name, `{"${field}":${isList ? `[${written}]` : written}}`)
            const wanted = isList ? [digits] : digits
            assert.deepEqual(message, { [field]: wanted }, `${name} ${written}`)
            const method = requests.get(name)
            if (method === undefined) continue
            const sent = method.requestDeserialize(method.requestSerialize(message))
            assert.deepEqual((sent as Record<string, unknown>)[field], wanted, name)
          }
        }
        const beyond = isSigned ? '9223372036854775808' : '-1'
        assert.throws(() =>
          codec.read(name, `{"${field}":${label === 'LABEL_REPEATED' ? `[${beyond}]` : beyond}}`),
        )
        count++
      }
    }
    assert.ok(count > 50, `${count} fields`)
  })

  it('refuses nesting that would overflow the stack', () => {
    const read = (levels: number) =>
      codec.read(
        'etcdserverpb.TxnRequest',
        `${'{"success":[{"request_txn":'.repeat(levels)}{}${'}]}'.repeat(levels)}`,
      )
    read(8)
    assert.throws(() => read(5000), /nested more than 100 levels/)
  })

  it('accepts integers in any notation', () => {
    const ttlOf = (written: string): unknown =>
      (codec.read('etcdserverpb.LeaseGrantRequest', `{"TTL":${written}}`) as { TTL?: string }).TTL
    for (const written of ['100', '1e2', '1E+2', '"1e2"', '100.0', '"100.0"', '1000e-1', '0.1e3'])
      assert.equal(ttlOf(written), '100', written)
    for (const written of ['0', '-0', '0.0', '0e5']) assert.equal(ttlOf(written), '0', written)
    assert.equal(ttlOf('null'), undefined)
    for (const written of [
      '1.5',
      '15e-1',
      '1e400',
      '1e30',
      '""',
      '" 5"',
      '"+5"',
      '"05"',
      '"0x5"',
      'true',
      '[1]',
      '{}',
    ]) {
      const first = { '[1]': '[', '{}': '{' }[written] ?? written
      const message = `proto: (line 1:8): invalid value for int64 field TTL: ${first}`
      assert.throws(() => ttlOf(written), { message })
    }
  })

  it('accepts enums by name and by number, and ignores unknown names', () => {
    const read = (fields: string): object => codec.read('etcdserverpb.RangeRequest', `{${fields}}`)
    for (const order of ['"DESCEND"', '2', '2.0', '2e0'])
      assert.deepEqual(read(`"sort_order":${order}`), { sort_order: 2 }, order)
    for (const order of ['"descend"', '"2"', '""']) {
      const { sort_order } = read(`"sort_order":${order}`) as { sort_order?: number }
      assert.equal(sort_order, undefined, order)
    }
    const filters = codec.read('etcdserverpb.WatchCreateRequest', '{"filters":["x","NODELETE","0",0]}')
    assert.deepEqual(filters, { filters: [1, 0] })
    for (const order of ['1.5', '99999999999', 'true'])
      assert.throws(() => read(`"sort_order":${order}`), {
        message: `proto: (line 1:15): invalid value for enum field sortOrder: ${order}`,
      })
  })

  it("reports where a request is invalid, in etcd's wording", () => {
    for (const [request, message] of [
      ['{"max_mod_revision":"x"}', '(line 1:21): invalid value for int64 field maxModRevision: "x"'],
      ['{"maxModRevision":[1]}', '(line 1:19): invalid value for int64 field maxModRevision: ['],
      ['[]', 'syntax error (line 1:1): unexpected token ['],
      ['null', 'syntax error (line 1:1): unexpected token null'],
    ] as const)
      assert.throws(() => codec.read('etcdserverpb.RangeRequest', request), { message: `proto: ${message}` })
    for (const [request, message] of [
      ['{"compare":3}', 'syntax error (line 1:12): unexpected token 3'],
      ['{"compare":[3]}', 'syntax error (line 1:13): unexpected token 3'],
    ] as const)
      assert.throws(() => codec.read('etcdserverpb.TxnRequest', request), { message: `proto: ${message}` })
  })

  it('refuses any two fields of every oneof in a request', () => {
    const source = readFileSync(new URL('../../../protos/etcd/rpc.proto', import.meta.url), 'utf8')
    const oneofs = source.split(/^message /m).filter((text) => /^(?!Response).* oneof \w+ \{/s.test(text))
    assert.ok(oneofs.length >= 3)
    for (const text of oneofs) {
      const [, type, body] = /^(\w+).* oneof \w+ \{(.*?)\}/s.exec(text)!
      const [first, ...others] = Array.from(
        body!.matchAll(/(\w+) (\w+) = \d+;/g),
        ([, kind, name]) => `"${name}":${kind!.endsWith('Request') ? '{}' : '"1234"'}`,
      )
      for (const other of others)
        assert.throws(() => codec.read(`etcdserverpb.${type}`, `{${first},${other}}`), /is already set/)
    }
  })

  it('is compared with etcd on every type of field that requests have', () => {
    for (const name of Object.keys(protos).filter((each) => each.endsWith('Request')))
      for (const { type } of codec.fieldsOf(name))
        assert.ok(type.slice('TYPE_'.length).toLowerCase() in GATEWAY_FIELDS, `${type} in ${name}`)
  })

  describe('in one body', () => {
    let node: LiveNode
    before(async () => (node = await startLiveNode()))
    after(() => node[Symbol.asyncDispose]())

    const post = (path: string, body: string): Promise<Response> =>
      fetch(`http://${node.clientAddress}/v3/${path}`, { method: 'POST', body })
    const linesOf = async (answer: Response): Promise<Record<string, unknown>[]> =>
      (await answer.text())
        .split('\n')
        .filter((line) => line !== '')
        .map((line) => (JSON.parse(line) as { result: Record<string, unknown> }).result)

    it('malformed values are refused as by etcd', async () => {
      const recorded = JSON.parse(readFileSync(RECORDED_OUTCOMES, 'utf8')) as GatewayOutcomes
      // etcd silently reads each of these as 1.
      const truncatedByEtcd = /"1(?:,000|:30|\\u00202)"/
      const wordedDifferently = /(?<!\\)\\ud[8c]00|<FF>|:tru\}|'x'|\ufeff/
      for (const [request, outcome] of Object.entries(await gatewayOutcomes(node.clientAddress))) {
        if (truncatedByEtcd.test(request)) assert.match(outcome, /^400 .*invalid value/, request)
        else if (wordedDifferently.test(request))
          assert.equal(outcome.slice(0, 3), recorded[request]!.slice(0, 3), request)
        else assert.deepEqual({ request, outcome }, { request, outcome: recorded[request] })
      }
    })

    it('only the first request counts for a unary method', async () => {
      await post('kv/put', '{"key":"YQ=="}')
      for (const body of [
        '{"key":"YQ=="}{"key":"Yg=="}',
        '{"key":"YQ=="}\n{"key":"Yg=="}',
        '{"key":"YQ=="} x',
      ]) {
        const { count } = (await (await post('kv/range', body)).json()) as { count: string }
        assert.equal(count, '1', body)
      }
      assert.equal((await post('maintenance/defragment', ' \n')).status, 200)
    })

    it('each request gets a response on a stream, however many there are', async () => {
      for (const ID of [7, 8]) await post('lease/grant', JSON.stringify({ ID, TTL: 100 }))
      const renewed = await linesOf(await post('lease/keepalive', '{"ID":7}{"ID":8}\n{"ID":"7"} '))
      assert.deepEqual(renewed.map(({ ID, TTL }) => [ID, TTL]).sort(), [
        ['7', '100'],
        ['7', '100'],
        ['8', '100'],
      ])
      assert.equal((await linesOf(await post('lease/keepalive', '{"ID":7}'.repeat(3000)))).length, 3000)
      assert.deepEqual(await linesOf(await post('lease/keepalive', '')), [])
      // Nothing is executed if one of them is invalid.
      assert.equal((await post('lease/keepalive', '{"ID":7}{"ID":"x"}')).status, 400)
    })

    it('each message of a stream is exactly one HTTP chunk, because clients parse chunk by chunk', async () => {
      const [host, port] = node.clientAddress.split(':')
      const socket = connect(Number(port), host)
      const key = btoa('chunks')
      const body = JSON.stringify({ create_request: { key } }).repeat(2)
      socket.write(
        `POST /v3/watch HTTP/1.1\r\nHost: ${node.clientAddress}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
      )
      let received = ''
      socket.on('data', (bytes: Buffer) => (received += bytes.toString()))
      const arrived = (count: number) => until('the messages', () => received.split('}\n\r\n').length > count)
      await arrived(2)
      const value = Buffer.alloc(200_000, 'v').toString('base64')
      await (
        await fetch(`http://${node.clientAddress}/v3/kv/put`, {
          method: 'POST',
          body: JSON.stringify({ key, value }),
        })
      ).text()
      await arrived(4)
      socket.destroy()
      const lines = received.slice(received.indexOf('\r\n\r\n') + 4, -2).split('\r\n')
      const values = []
      for (let i = 0; i < lines.length; i += 2) {
        assert.equal(parseInt(lines[i]!, 16), lines[i + 1]!.length)
        const { result } = JSON.parse(lines[i + 1]!) as { result: { events?: { kv: { value: string } }[] } }
        values.push(result.events?.[0]!.kv.value)
      }
      assert.deepEqual(values, [undefined, undefined, value, value])
    })

    it('watches are created and canceled', async () => {
      const answer = await post(
        'watch',
        '{"create_request":{"key":"Yw=="}}{"create_request":{"key":"ZA==","watch_id":7}}{"cancel_request":{"watch_id":7}}',
      )
      let text = ''
      for await (const piece of answer.body!.pipeThrough(new TextDecoderStream())) {
        text += piece
        if (text.split('\n').length === 4) break
      }
      assert.deepEqual(text.match(/"(?:watch_id":"7|created|canceled)"/g), [
        '"created"',
        '"watch_id":"7"',
        '"created"',
        '"watch_id":"7"',
        '"canceled"',
      ])
    })
  })
})
