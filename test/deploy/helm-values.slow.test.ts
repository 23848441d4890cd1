import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { needs, program } from '../support/needs.ts'
import { render } from './support/chart.ts'

interface Schema {
  readonly properties?: Readonly<Record<string, Schema>>
  readonly additionalProperties?: unknown
}

/** Values by their paths, such as `tls.enabled`. */
type Values = Readonly<Record<string, unknown>>

// With existing Secrets, nothing is random.
const AUTH = { 'auth.enabled': true, 'auth.existingSecret': 'root' }
const TLS = { 'tls.enabled': true, 'tls.existingSecret': 'tls' }
const ISSUER = { 'tls.enabled': true, 'tls.certManager.issuerRef.name': 'ca' }
const ARCHIVE = { ...AUTH, 'archive.target': 's3://bucket' }
const RESTORE = { 'maintenance.task': 'restore', 'maintenance.source': '/data/a' }
const ACCOUNTS = [{ namespace: 'shop', role: 'web' }]

/** For each value, an example, and the other values without which it must be refused. */
const EXAMPLES: Readonly<Record<string, readonly [value: unknown, requires?: Values]>> = {
  'image.repository': ['other'],
  'image.tag': ['other'],
  'image.pullPolicy': ['Never'],
  'image.pullSecrets': [[{ name: 'other' }]],
  replicas: [5],
  readReplicas: [1],
  settings: [{ slowMs: 5 }],
  resources: [{ limits: { memory: '1Gi' } }],
  'storage.size': ['1Gi'],
  'storage.className': ['other'],
  insecure: [false, TLS],
  'tls.enabled': [true],
  'tls.existingSecret': ['other', TLS],
  'tls.certManager.issuerRef.name': ['other', ISSUER],
  'tls.certManager.issuerRef.kind': ['Other', ISSUER],
  'tls.certManager.issuerRef.group': ['other', ISSUER],
  'tls.clientAuth': [true, TLS],
  'auth.enabled': [true],
  'auth.existingSecret': ['other', AUTH],
  'auth.serviceAccounts': [ACCOUNTS, AUTH],
  'auth.audience': ['other', { ...AUTH, 'auth.serviceAccounts': ACCOUNTS }],
  'archive.target': ['s3://other', AUTH],
  'archive.keep': ['9d', ARCHIVE],
  'archive.lag': ['9s', ARCHIVE],
  'archive.encryptTo': [['age1other'], ARCHIVE],
  'archive.unencrypted': [true, ARCHIVE],
  'archive.env': [{ A: 'b' }],
  'archive.existingSecret': ['other'],
  'archive.existingClaim': ['other'],
  'serviceAccount.create': [true],
  'serviceAccount.name': ['other'],
  'serviceAccount.annotations': [{ a: 'b' }, { 'serviceAccount.create': true }],
  'spread.machines': ['required'],
  'spread.zones': ['required'],
  nodeSelector: [{ a: 'b' }],
  tolerations: [[{ operator: 'Exists' }]],
  priorityClassName: ['other'],
  podAnnotations: [{ a: 'b' }],
  podLabels: [{ a: 'b' }],
  podSecurityContext: [{ runAsUser: 5 }],
  minReadySeconds: [5],
  updateStrategy: ['OnDelete'],
  'podDisruptionBudget.enabled': [false],
  'networkPolicy.enabled': [false],
  'networkPolicy.clients': [[{ namespaceSelector: {} }]],
  'monitoring.serviceMonitor': [true],
  'monitoring.alerts': [true],
  'monitoring.dashboard': [true],
  'monitoring.labels': [{ a: 'b' }, { 'monitoring.alerts': true }],
  'maintenance.task': ['stop'],
  'maintenance.node': ['balsa-1', RESTORE],
  'maintenance.source': ['/data/other', RESTORE],
  'maintenance.options': ['--revision 5', RESTORE],
  'maintenance.identitySecret': ['other', RESTORE],
  'maintenance.id': [2, RESTORE],
  bootstrap: [true],
  founders: [1],
  clusterName: ['other'],
}

function pathsOf({ properties = {} }: Schema): string[] {
  return Object.entries(properties).flatMap(([key, schema]) =>
    schema.additionalProperties === false ? pathsOf(schema).map((path) => `${key}.${path}`) : key,
  )
}

const rendered = new Map<string, string>()

/** The objects, without the annotations that only record values. */
function objectsOf(values: Values, ...flags: string[]): string {
  const args = [
    ...flags,
    ...Object.entries(values).map(([path, value]) => `--set-json=${path}=${JSON.stringify(value)}`),
  ]
  const withoutRecords = (key: string, value: unknown): unknown =>
    key.startsWith('balsa/') ? undefined : value
  if (!rendered.has(args.join()))
    rendered.set(args.join(), JSON.stringify(render({}, ...args), withoutRecords))
  return rendered.get(args.join())!
}

describe("the Helm chart's values", () => {
  it('all have an example', () => {
    const schema = readFileSync(
      new URL('../../deploy/helm/balsa/values.schema.json', import.meta.url),
      'utf8',
    )
    // Helm passes `global` to every subchart.
    assert.deepEqual(['global', ...Object.keys(EXAMPLES)], pathsOf(JSON.parse(schema) as Schema))
  })

  for (const [path, [value, requires]] of Object.entries(EXAMPLES)) {
    it(`${path} has an effect${requires ? ', and is refused alone' : ''}`, needs(program('helm')), () => {
      assert.ok(objectsOf({ ...requires, [path]: value }) !== objectsOf({ ...requires }))
      if (requires) assert.throws(() => objectsOf({ [path]: value }), /requires? /)
    })
  }

  it('are refused where another value overrides them', needs(program('helm')), () => {
    const labels = { 'app.kubernetes.io/part-of': 'shop' }
    for (const [values, message] of [
      [{ 'networkPolicy.enabled': false, 'networkPolicy.clients': [{}] }, /requires networkPolicy.enabled/],
      [{ podLabels: labels }, /podLabels cannot change/],
      [{ 'monitoring.alerts': true, 'monitoring.labels': labels }, /monitoring.labels cannot change/],
    ] as const)
      assert.throws(() => objectsOf(values), message)
  })

  it('may be left over from a finished task', needs(program('helm')), () => {
    const leftOver = { ...RESTORE, 'maintenance.task': '' }
    assert.equal(objectsOf(leftOver, '--is-upgrade'), objectsOf({}, '--is-upgrade'))
    assert.equal(objectsOf({ ...leftOver, bootstrap: false }), objectsOf({ bootstrap: false }))
  })
})
