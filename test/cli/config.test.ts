import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { ConfigurationError } from '../../src/common/errors.ts'
import { resolveConfig, type ConfigSources } from '../../src/config/config.ts'
import { SETTING_KEYS, SETTINGS, type SettingKey } from '../../src/config/settings.ts'
import { nearest } from '../../src/config/spelling.ts'

const MIB = 1024 * 1024
const THREE = 'n1=10.0.0.1:8001,n2=10.0.0.2:8001,n3=10.0.0.3:8001'

function file(content: unknown): ConfigSources {
  return { file: { path: 'balsa.json', content } }
}

function problemsOf(sources: ConfigSources): string {
  try {
    resolveConfig(sources)
  } catch (error) {
    assert.ok(error instanceof ConfigurationError)
    assert.equal(error.exitCode, 2)
    return error.message
  }
  return assert.fail('the configuration was taken')
}

describe('node configuration', () => {
  it('defaults to a single-node cluster on this machine', () => {
    const { config, warnings } = resolveConfig({})
    const {
      id,
      dataDir,
      listen,
      peerListen,
      advertise,
      peerAdvertise,
      peers,
      maxEtcdRequestBytes,
      responseBytes,
      maxWatches,
      isFounder,
      ...rest
    } = config
    assert.deepEqual([id, dataDir], ['n1', join('balsa-data', 'n1')])
    assert.deepEqual([listen, advertise], ['127.0.0.1:7001', '127.0.0.1:7001'])
    assert.deepEqual([peerListen, peerAdvertise], ['127.0.0.1:8001', '127.0.0.1:8001'])
    assert.deepEqual([...peers], [['n1', '127.0.0.1:8001']])
    assert.equal(maxEtcdRequestBytes, undefined)
    for (const [key, value] of Object.entries(rest))
      assert.equal(value, SETTINGS[key as SettingKey].defaultValue, key)
    assert.equal(Object.keys(config).length, SETTING_KEYS.length + 4)
    assert.equal(isFounder, false)
    assert.equal(responseBytes, 256 * 1024 * 1024)
    assert.equal(maxWatches, 1_000_000)
    assert.deepEqual(warnings, [])
    assert.ok(Object.isFrozen(config))
  })

  it('reads its certificate from server variables, and warns about those that clients also read', () => {
    const own = { BALSA_SERVER_TLS_CERT: 'n1.crt', BALSA_SERVER_TLS_KEY: 'n1.key' }
    const older = { BALSA_TLS_CERT: 'ann.crt', BALSA_TLS_KEY: 'ann.key', BALSA_TLS_CA: 'ca.crt' }
    const tlsOf = (env: Record<string, string>, file?: object) => {
      const content = file && { path: 'node.json', content: file }
      const { config, warnings } = resolveConfig({ env, file: content })
      const { tlsCert, tlsKey, tlsCa } = config
      return [tlsCert, tlsKey, tlsCa, warnings.filter((text) => text.includes('BALSA_')).join()]
    }
    // One environment may have both node and client variables.
    assert.deepEqual(tlsOf({ ...older, ...own }), ['n1.crt', 'n1.key', undefined, ''])
    const client = { BALSA_CLIENT_TLS_CERT: 'ann.crt', BALSA_CLIENT_TLS_KEY: 'ann.key' }
    assert.deepEqual(tlsOf(client), [undefined, undefined, undefined, ''])
    const file = { tlsCert: 'n1.crt', tlsKey: 'n1.key' }
    assert.throws(() => tlsOf(older, file), /BALSA_TLS_KEY would replace the files in the configuration file/)
    const [cert, key, ca, warning] = tlsOf(older, { tlsCa: 'ca.crt' })
    assert.deepEqual([cert, key, ca], ['ann.crt', 'ann.key', 'ca.crt'])
    assert.match(warning!, /set BALSA_SERVER_TLS_CA, BALSA_SERVER_TLS_CERT, BALSA_SERVER_TLS_KEY$/)
    // Only nodes read this variable, so it still applies alongside the newer names. Without the CRL, revoked
    // certificates would be accepted.
    const crl = { ...own, BALSA_SERVER_TLS_CA: 'ca.crt', BALSA_TLS_CRL: 'ca.crl' }
    assert.equal(resolveConfig({ env: crl }).config.tlsCrl, 'ca.crl')
  })

  it('requires all TLS files for a port, or none', () => {
    const nodes = { peerTlsCert: 'n.pem', peerTlsKey: 'n-key.pem', peerTlsCa: 'ca.pem' }
    const clients = { tlsCert: 'c.pem', tlsKey: 'c-key.pem' }
    assert.deepEqual(resolveConfig({ flags: { ...nodes, ...clients } }).warnings, [])
    const cases: [ConfigSources['flags'], RegExp][] = [
      [{ tlsCert: 'c.pem' }, /--tls-cert needs --tls-key: set all of them or none/],
      [{ tlsCa: 'ca.pem' }, /--tls-ca needs --tls-cert and --tls-key/],
      [{ ...clients, tlsClientAuth: 'on' }, /--tls-client-auth on needs --tls-ca/],
      [{ ...clients, tlsCrl: 'ca.crl' }, /--tls-crl needs --tls-ca/],
      [{ ...clients, peerTlsCrl: 'ca.crl' }, /--peer-tls-crl needs --peer-tls-ca/],
      [{ ...nodes, peerTlsCa: undefined }, /--peer-tls-cert and --peer-tls-key need --peer-tls-ca/],
    ]
    for (const [flags, message] of cases) assert.match(problemsOf({ flags }), message)
  })

  it('prefers flags, then the environment, then the file, then the default', () => {
    const content = { heartbeatMs: 1, electionMs: 2000, clusterName: 'from-file', logLevel: 'warn' }
    const env = { BALSA_HEARTBEAT_MS: '2', BALSA_CLUSTER_NAME: 'from-env', BALSA_DATA: '' }
    const flags = { heartbeatMs: '3' }
    const { config } = resolveConfig({ ...file(content), env, flags })
    assert.equal(config.heartbeatMs, 3)
    assert.equal(config.clusterName, 'from-env')
    assert.equal(config.electionMs, 2000)
    assert.equal(config.logLevel, 'warn')
    assert.equal(config.dataDir, join('balsa-data', 'n1'), 'an empty variable counts as none')
  })

  it('accepts peers as a string, and in a file also as an object', () => {
    const members = { n1: '10.0.0.1:8001', n2: '10.0.0.2:8001' }
    const wanted = Object.entries(members)
    const asText = resolveConfig({ flags: { id: 'n2', peers: ' n1=10.0.0.1:8001, n2=10.0.0.2:8001 ' } })
    assert.deepEqual([...asText.config.peers], wanted)
    assert.equal(asText.config.peerAdvertise, '10.0.0.2:8001')
    const asObject = resolveConfig(file({ id: 'n2', peers: members }))
    assert.deepEqual([...asObject.config.peers], wanted)
  })

  it('reads the sizes and durations that Balsa prints', () => {
    const sizes = {
      '1.5MiB': 1.5 * MIB,
      '1.00 TiB': MIB * MIB,
      '1.01 MiB': 1_059_062,
      '1,234 MB': 1_234_000_000,
    }
    for (const [text, bytes] of Object.entries(sizes))
      assert.equal(resolveConfig({ flags: { maxHistoryBytes: text } }).config.maxHistoryBytes, bytes)
    for (const [text, ms] of Object.entries({
      '4m30s': 270_000,
      '2w': 1_209_600_000,
      '1.5 s': 1500,
      '5 min': 300_000,
    }))
      assert.equal(resolveConfig({ flags: { historyMs: text } }).config.historyMs, ms)
    for (const flags of [
      { cacheBytes: '1.5' },
      { cacheBytes: '1,5MiB' },
      { historyMs: '3M' },
      { maxConnections: '5s' },
    ])
      assert.throws(() => resolveConfig({ flags }), /is not a/)
  })

  it('reads sizes with units', () => {
    const flags = { maxValueBytes: '2 MiB', maxKeyBytes: '8KiB', cacheBytes: '0', logTailBytes: '1gib' }
    const { config } = resolveConfig({ flags })
    assert.equal(config.maxValueBytes, 2 * MIB)
    assert.equal(config.maxKeyBytes, 8192)
    assert.equal(config.cacheBytes, 0)
    assert.equal(config.logTailBytes, 1024 * MIB)
  })

  it('advertises the host of its peer address when listening on all addresses', () => {
    const flags = { id: 'n2', peers: THREE, listen: '0.0.0.0:7001', peerListen: '[::]:8001' }
    const { config } = resolveConfig({ flags })
    assert.equal(config.advertise, '10.0.0.2:7001')
    assert.equal(config.peerAdvertise, '10.0.0.2:8001')
    const given = resolveConfig({ flags: { ...flags, advertise: 'db.example.org:80' } })
    assert.equal(given.config.advertise, 'db.example.org:80')
  })

  it("accepts flags from a program in the file's format, and one line per peer", () => {
    const { config } = resolveConfig({
      flags: { id: 'n2', heartbeatMs: 50, autoCompaction: false, peers: { n1: 'h:1', n2: 'h:2' } },
    })
    assert.deepEqual([config.heartbeatMs, config.autoCompaction, config.peers.size], [50, false, 2])
    const lines = resolveConfig({
      flags: { id: 'n2' },
      env: { BALSA_PEERS: `\n\t${THREE.replaceAll(',', ',\n')}\n` },
    })
    assert.equal(lines.config.peers.size, 3)
    const data = 'می\u200cخواهم' // a word whose spelling requires the zero-width non-joiner
    assert.equal(resolveConfig({ flags: { data } }).config.dataDir, data)
  })

  it('lets the system choose the ports of a single node', () => {
    const { config } = resolveConfig({ flags: { listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' } })
    assert.equal(config.advertise, '127.0.0.1:0')
    assert.deepEqual([...config.peers], [['n1', '127.0.0.1:0']])
  })

  const refused: [string, ConfigSources, RegExp][] = [
    ['an id that is no name', { flags: { id: 'n 1' } }, /--id: "n 1" is not a valid node id; use .*n1/],
    [
      'an id that is not among the peers',
      { flags: { id: 'n4', peers: THREE } },
      /--id n4 .*add n4=host:port/,
    ],
    ['peers without an id', { flags: { peers: THREE } }, /--id is missing: set it to one of n1, n2, n3/],
    [
      'an address without a port',
      { flags: { listen: 'localhost' } },
      /--listen: "localhost" is not host:port/,
    ],
    ['a port out of range', { flags: { listen: 'a:70000' } }, /port 70000; expected 0 to 65535/],
    ['port 0 to dial', { flags: { advertise: 'a:0' } }, /--advertise: .*port 0; expected 1/],
    ['an IPv6 address without brackets', { flags: { listen: '::1:7001' } }, /not host:port.*\[::1\]:7001/],
    ['an IPv6 wildcard to dial', { flags: { advertise: '[::]:7001' } }, /--advertise: .*wildcard address/],
    ['a mapped wildcard to dial', { flags: { advertise: '[::ffff:0.0.0.0]:1' } }, /wildcard address/],
    ['a wildcard to dial', { flags: { advertise: '0.0.0.0:7001' } }, /--advertise: .*wildcard address/],
    [
      'a wildcard among the peers',
      { flags: { id: 'a', peers: 'a=0.0.0.0:1' } },
      /a has the wildcard address 0\.0\.0\.0/,
    ],
    [
      'a wildcard that nobody could dial',
      { flags: { peerListen: '0.0.0.0:8001' } },
      /--peer-listen 0\.0\.0\.0:8001: set --peer-advertise/,
    ],
    [
      'the same address for clients and peers',
      { flags: { listen: 'a:1', peerListen: 'a:1' } },
      /both a:1.*need different addresses/,
    ],
    ['an id twice among the peers', { flags: { id: 'a', peers: 'a=h:1,a=h:2' } }, /--peers: duplicate id a;/],
    [
      'an address twice among the peers',
      { flags: { id: 'a', peers: 'a=h:1,b=h:1' } },
      /a and b have the same address h:1/,
    ],
    ['a peer without an id', { flags: { id: 'a', peers: 'h:1' } }, /"h:1" is not id=host:port/],
    ['no peers at all', { flags: { id: 'a', peers: ',' } }, /--peers: must not be empty/],
    ['a flag given twice', { flags: { peers: ['a=h:1', 'b=h:2'] } }, /--peers was specified 2 times/],
    [
      'a time that is no number',
      { flags: { heartbeatMs: '1e2' } },
      /--heartbeat-ms: "1e2" is not a whole number/,
    ],
    ['a time out of range', { env: { BALSA_ELECTION_MS: '0' } }, /BALSA_ELECTION_MS: 0 is out of range/],
    [
      'neither on nor off',
      { flags: { autoCompaction: 'yes' } },
      /--auto-compaction: "yes".*expected on or off/,
    ],
    ['a size in unknown units', { flags: { cacheBytes: '1M' } }, /--cache-bytes: "1M".*1MiB/],
    ['an unknown log level', { flags: { logLevel: 'loud' } }, /--log-level: "loud".*trace, silent/],
    ['an empty name', { flags: { clusterName: ' ' } }, /--cluster-name: must not be empty/],
    ['a name with a space at its end', { flags: { clusterName: 'a ' } }, /--cluster-name: "a " .*space/],
    [
      'a flag’s own name among the flags',
      { flags: { 'peer-listen': 'a:1' } } as ConfigSources,
      /unknown key "peer-listen" in flags: did you mean "peerListen"\?/,
    ],
    [
      'the name that a setting has once it is read',
      { flags: { dataDir: 'x' } } as ConfigSources,
      /unknown key "dataDir" in flags: did you mean "data"\?/,
    ],
    [
      'a misspelt flag that is not set',
      { flags: { perrs: undefined } } as ConfigSources,
      /unknown key "perrs" in flags: did you mean "peers"\?/,
    ],
    ['settings beside the flags', { id: 'n1' } as ConfigSources, /has no option "id": pass .* flags: \{/],
    [
      'a flag of the wrong type',
      { flags: { listen: null } } as unknown as ConfigSources,
      /--listen must be a string or a number/,
    ],
    [
      'a carriage return in the environment',
      { env: { BALSA_CLUSTER_NAME: 'prod\r' } },
      /BALSA_CLUSTER_NAME: the value contains an invisible carriage return \(U\+000D\) at the end/,
    ],
    [
      'a byte order mark in a flag',
      { flags: { data: '\ufeffdata' } },
      /--data: the value contains an invisible byte order mark \(U\+FEFF\) at the start/,
    ],
    [
      'a zero-width space in a file',
      file({ clusterName: 'pr\u200bod' }),
      /"clusterName" in balsa\.json: the value contains an invisible zero-width space \(U\+200B\) after "pr"/,
    ],
    [
      'a carriage return among the peers',
      { flags: { id: 'n1', peers: `${THREE}\r\n` } },
      /--peers: the value contains an invisible carriage return/,
    ],
    [
      'a byte order mark before a variable’s name',
      { env: { '\ufeffBALSA_ID': 'n1' } },
      /the environment variable name BALSA_ID contains an invisible byte order mark/,
    ],
    ['a file that is no object', file([]), /balsa\.json must be a JSON object/],
    [
      'an unknown key',
      file({ electionMS: 1000 }),
      /unknown key "electionMS" in balsa\.json: did you mean "electionMs"\?/,
    ],
    [
      'a flag as a key',
      file({ 'peer-listen': 'a:1' }),
      /"peer-listen" in balsa\.json: did you mean "peerListen"\?/,
    ],
    [
      'a key like no other',
      file({ colour: 1 }),
      /unknown key "colour" in balsa\.json\. Valid keys are id, data, /,
    ],
    [
      'a value of the wrong type',
      file({ listen: null }),
      /"listen" in balsa\.json must be a string or a number/,
    ],
    ['a switch that is neither on nor off', file({ autoCompaction: 'maybe' }), /autoCompaction/],
    ['peers of the wrong type', file({ peers: ['a'] }), /"peers" in balsa\.json must be an object/],
    ['a wrong value in a file', file({ listen: 'x' }), /"listen" in balsa\.json: "x" is not host:port/],
  ]
  for (const [what, sources, message] of refused) {
    it(`refuses ${what}`, () => {
      const text = problemsOf(sources)
      assert.match(text, message)
      assert.match(text, /^Invalid configuration: [^\n]*$/, 'one cause makes one problem')
    })
  }

  it('holds no feature level below the oldest', () => {
    for (const maxFeatureLevel of ['1', '17'])
      assert.match(problemsOf({ flags: { maxFeatureLevel }, env: {} }), /only at level 18 or higher: remove/)
    for (const level of [0, 18])
      assert.equal(
        resolveConfig({ flags: { maxFeatureLevel: `${level}` }, env: {} }).config.maxFeatureLevel,
        level,
      )
  })

  it('reports all problems together', () => {
    const flags = { id: 'n9', peers: 'n1=h:1,n1=h:2,n2', listen: 'nowhere', electionMs: 'soon' }
    const lines = problemsOf({ ...file({ lisen: 1 }), flags }).split('\n')
    assert.equal(lines[0], 'The configuration has 4 problems:')
    assert.match(lines[1]!, /lisen/)
    assert.match(lines[2]!, /--listen/)
    assert.match(lines[3]!, /--peers: duplicate id n1;.*; "n2" is not id=host:port/)
    assert.match(lines[4]!, /--election-ms/)
    assert.equal(lines.length, 5)
  })

  it('refuses a misspelled variable, unless its setting is also given', () => {
    const [env, id] = [{ BALSA_NODE_ID: 'x' }, { id: 'n2' }]
    for (const more of [{ flags: id }, file(id), { env: { ...env, BALSA_ID: 'n2' } }])
      assert.deepEqual(resolveConfig({ env, ...more }).warnings, [])
    resolveConfig({ env: { BALSA_CONFIG_FILE: 'x' }, ...file(id) })
    // That variable is the cause of the other problem.
    const missing = problemsOf({ env: { ...env, BALSA_PEERS: THREE } })
    assert.match(missing, /--id is missing[^]*BALSA_NODE_ID .* did you mean BALSA_ID\?/)
  })

  it('treats quotes as part of a value, and points that out', () => {
    for (const [name, value] of Object.entries({
      ...{ BALSA_ID: '"n1"', BALSA_LISTEN: "'127.0.0.1:7001'", BALSA_CACHE_BYTES: '"1MiB"' },
      ...{ BALSA_AUDIT: '"on"', BALSA_PEERS: `"${THREE}"`, BALSA_HEARTBEAT_MS: '"5"' },
    })) {
      assert.match(
        problemsOf({ env: { [name]: value } }),
        new RegExp(`${name}: .*The quotes are treated as part`),
      )
    }
    assert.doesNotMatch(problemsOf({ env: { BALSA_ID: 'n"1' } }), /quotes/)
    const { config, warnings } = resolveConfig({ env: { BALSA_CLUSTER_NAME: '"prod"' } })
    assert.equal(config.clusterName, '"prod"', 'as it has always been')
    assert.deepEqual(warnings, ['--cluster-name "prod" includes literal quotes'])
  })

  it('warns if the node advertises a different address than the others dial', () => {
    const { warnings } = resolveConfig({ flags: { id: 'n1', peers: THREE, peerAdvertise: '10.9.9.9:8001' } })
    assert.match(warnings.join(), /--peer-advertise is 10\.9\.9\.9:8001, but --peers has n1=10\.0\.0\.1:8001/)
  })

  describe('and the process heap', () => {
    const GIB = 1024 * MIB
    // Heap limits of about half the memory of machines with 512 MiB, 2 GiB and 4 GiB.
    const [small, medium, large] = [259 * MIB, 1048 * MIB, 2096 * MIB]

    it('is accepted if everything that may be kept on the heap fits', () => {
      // The cache is not in the heap.
      const flags = { cacheBytes: '8GiB', maxUnwrittenBytes: '2GiB' }
      for (const sources of [{ heapBytes: medium }, { flags, heapBytes: medium }, { flags }]) {
        assert.deepEqual(resolveConfig(sources).warnings, [])
      }
    })

    it('rejects limits that do not fit, and reports the required heap size', () => {
      const flags = { maxUnwrittenBytes: '8GiB' }
      const text = problemsOf({ flags, heapBytes: large })
      assert.match(text, /^Invalid configuration: [^\n]*$/)
      assert.match(text, /--max-unwritten-bytes 8589934592.* 2432 MiB \(2048 MiB for unwritten changes/)
      assert.match(text, / exceeds 2096 MiB\. Lower .* NODE_OPTIONS=--max-old-space-size=2432$/)
      assert.deepEqual(resolveConfig({ flags, heapBytes: 2432 * MIB }).warnings, [])
      assert.match(problemsOf({ flags, heapBytes: 2432 * MIB - 1 }), /may grow to 2432 MiB/)
      const env = { BALSA_MAX_UNWRITTEN_BYTES: '4GiB' }
      assert.match(problemsOf({ env, heapBytes: medium }), /may grow to 1408 MiB/)
    })

    it('warns if the heap is too small for the defaults, but starts anyway', () => {
      for (const flags of [{}, { maxUnwrittenBytes: '64MiB' }, { maxUnwrittenBytes: '256MiB' }]) {
        const { warnings } = resolveConfig({ flags, heapBytes: small })
        assert.match(
          warnings.join(),
          /may grow to \d+ MiB .* Node aborts .* 259 MiB\. Lower the setting or, .* raise/,
        )
      }
      const more = problemsOf({ flags: { maxUnwrittenBytes: '257MiB' }, heapBytes: small })
      assert.match(more, /may grow to 449 MiB/)
    })

    it('does not mention the heap if the limit itself is invalid', () => {
      assert.doesNotMatch(problemsOf({ flags: { maxUnwrittenBytes: 'x' }, heapBytes: GIB / 4 }), /may grow/)
    })
  })

  it('suggests the closest name only if it is close', () => {
    assert.equal(nearest('perrs', ['peers', 'listen']), 'peers')
    assert.equal(nearest('x', ['id', 'data']), undefined)
  })
})
