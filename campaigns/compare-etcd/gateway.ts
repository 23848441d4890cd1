/** How a JSON gateway treated a body: `accepted` if it reached the service, and otherwise the error. */
export type GatewayOutcomes = Record<string, string>

/** What etcd's gateway does with each body. `--record` rewrites it. */
export const RECORDED_OUTCOMES = new URL('../../test/recorded/etcd/gateway.json', import.meta.url)

const words = (text: string): string[] => text.trim().split(/\s+/)

/** Tried in a field of every type. */
const ANY_VALUES = words(
  String.raw`null true 1 1.5 "" "x" "true" "null" [] [null] [1] ["x"] [[]] [{}] {} {"":"1"}`,
)

const BYTES = words(String.raw`
  "color" "false" "YQ" "YQ=" "YQ==" "YQ===" "YR==" "YWI" "YWI=" "YWI==" "YWJj=" "YWJj==" "YWJj====" "Y===" "Y=" "=" "=="
  "====" "=YQ=" "YQ==YQ==" "+/+/" "-_-_" "-w" "-w==" "+_+_" "a/b-" "a.bc" "YQ\u0020=" "YQ\u003d\u003d" "YWJj\n" "YQ==\n"
  "YWI\n" "YW\r\nJj" "YQ\r\n==\r\n" "YWJjY\n" "YWJj\t" "\n" "éé" "\/\/\/\/"`)

const INTEGERS = words(String.raw`
  -1 -0 "-0" "-1" 1e2 1e-2 10e-1 1.0 "1.0" "1." ".1" "1e" "1e2" 0e999 1e19 1e20 1e999 "+1" "01" "0x1" "1_000" "10s"
  "1,000" "1\u00202" "1:30" "\u00201" "1\u0020" "1\n" "\u0031" "-" "NaN" "Infinity" 2147483647 2147483648 -2147483649
  9223372036854775807 9223372036854775808 -9223372036854775808 -9223372036854775809 18446744073709551615
  18446744073709551616`)

const STRINGS = words(
  String.raw`"\ud800" "\udc00" "\ud800\u0041" "\ud83d\ude00" "\\ud800" "\u0000" "\ufffd" "<FF>"`,
)

const SYNTAX_ERRORS = words(String.raw`01 +1 .5 1. 1e - NaN True tru 'x' "\x" "\u12" "x [1,] [1 1, {x:1}`)

/**
 * A field of each type, with `$` for its value, and the values that are special to the type. Watches cannot be
 * compared, because etcd never responds to a malformed one.
 */
export const GATEWAY_FIELDS: Readonly<Record<string, readonly [request: string, values: readonly string[]]>> =
  {
    bytes: ['kv/range {"key":$}', BYTES],
    int64: ['kv/range {"limit":$}', [...INTEGERS, ...SYNTAX_ERRORS]],
    uint64: ['maintenance/alarm {"memberID":$}', INTEGERS],
    bool: ['kv/range {"keys_only":$}', ['false', '0', '"false"']],
    enum: [
      'kv/range {"sort_order":$}',
      words('"ASCEND" "ascend" "1" -1 9 1e0 2147483647 2147483648 -2147483649'),
    ],
    string: ['auth/user/get {"name":$}', STRINGS],
    message: ['kv/txn {"success":[{"request_range":$}]}', ['{"key":"color"}']],
    'repeated message': ['kv/txn {"compare":$}', ['[{},null]', '[{},{"key":"color"}]']],
    'repeated string': ['cluster/member/update {"peerURLs":$}', ['["x",1]']],
    unknown: ['kv/range {"other":$}', STRINGS],
    body: ['kv/range $', ['', '{', '}', '{}}', 'key=YQ', '\n {\n"limit":\n true}', '\ufeff{}']],
  }

/** Fields that are valid by themselves, but perhaps not together. */
const COMBINATIONS = [
  'kv/range {"key":"YQ==","key":"Yg=="}',
  'kv/range {"key":null,"key":"Yg=="}',
  'kv/range {"range_end":"YQ==","rangeEnd":"Yg=="}',
  'kv/range {"other":1,"other":2}',
  'kv/range {"Key":1,"__proto__":1,"constructor":1}',
  'kv/range {"k\\u0065y":1}',
  'kv/range {"limit":true,"key":1}',
  'kv/txn {"compare":[],"compare":[]}',
  'kv/txn {"compare":[{"version":1,"mod_revision":1}]}',
  'kv/txn {"compare":[{"version":null,"mod_revision":1}]}',
  'kv/txn {"compare":[{"key":"YQ==","value":"","range_end":"Yg=="}]}',
  'kv/txn {"success":[{"request_put":{},"requestRange":{}}]}',
]

/** Sends malformed and borderline values of every field type to a JSON gateway. None of the requests writes. */
export async function gatewayOutcomes(address: string): Promise<GatewayOutcomes> {
  const requests = Object.values(GATEWAY_FIELDS).flatMap(([request, values]) =>
    [...ANY_VALUES, ...values].map((value) => request.replace('$', value)),
  )
  const outcomes: GatewayOutcomes = {}
  for (const request of [...requests, ...COMBINATIONS]) outcomes[request] = await outcomeOf(address, request)
  return outcomes
}

async function outcomeOf(address: string, request: string): Promise<string> {
  const [path] = request.split(' ') as [string]
  const text = request.slice(path.length + 1)
  const body = text.includes('<FF>') ? Buffer.from(text.replace('<FF>', '\xff'), 'latin1') : text
  const response = await fetch(`http://${address}/v3/${path}`, { method: 'POST', body })
  const { message = '' } = (await response.json()) as { message?: string }
  if (response.ok || message.startsWith('etcdserver:')) return 'accepted'
  // Go's protobuf library varies its spaces on purpose.
  return `${response.status} ${message.replaceAll('\u00a0', ' ')}`
}
