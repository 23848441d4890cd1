import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { readOtelVariables } from '../../src/telemetry/tracing/otel-variables.ts'
import { parentOf } from '../../src/telemetry/tracing/propagators.ts'

function read(variables: Record<string, string>) {
  const env: NodeJS.ProcessEnv = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://127.0.0.1:1', ...variables }
  const warnings: string[] = []
  return { settings: readOtelVariables(env, (message) => warnings.push(message)), env, warnings }
}

describe('OTEL_ variables', () => {
  it('cause one warning that names the variable but not the value, and fall back', () => {
    const defaults = read({})
    assert.deepEqual(defaults.warnings, [])
    const exporter = [
      'PROTOCOL',
      'TIMEOUT',
      'COMPRESSION',
      'INSECURE',
      'HEADERS',
      'CERTIFICATE',
      'CLIENT_KEY',
    ]
    for (const suffix of [
      ...['SDK_DISABLED', 'TRACES_EXPORTER', 'TRACES_SAMPLER', 'PROPAGATORS', 'LOG_LEVEL', 'CONFIG_FILE'],
      ...['RESOURCE_ATTRIBUTES', 'BSP_SCHEDULE_DELAY', 'BSP_MAX_QUEUE_SIZE', 'SPAN_ATTRIBUTE_COUNT_LIMIT'],
      ...exporter.flatMap((option) => [`EXPORTER_OTLP_${option}`, `EXPORTER_OTLP_TRACES_${option}`]),
    ]) {
      const name = `OTEL_${suffix}`
      for (const value of ['hunter2', '-7']) {
        const { settings, warnings } = read({ [name]: value })
        assert.deepEqual(settings, defaults.settings, name)
        assert.equal(warnings.length, 1, name)
        assert.ok(warnings[0]!.includes(name) && !warnings[0]!.includes(value), warnings[0])
      }
      assert.deepEqual(read({ [name]: ' ' }).warnings, [])
    }
  })

  it('are rewritten to what the SDK understands', () => {
    const { env, settings, warnings } = read({
      OTEL_TRACES_SAMPLER: ' Always_Off',
      OTEL_BSP_MAX_QUEUE_SIZE: '0',
      OTEL_EXPORTER_OTLP_TIMEOUT: '0',
      OTEL_EXPORTER_OTLP_HEADERS: 'a=b;c==, no key=x,d=%0A',
      OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'udp',
      OTEL_EXPORTER_OTLP_PROTOCOL: 'GRPC',
      OTEL_PROPAGATORS: 'xray, B3',
    })
    assert.equal(env.OTEL_TRACES_SAMPLER, 'always_off')
    assert.equal(env.OTEL_BSP_MAX_QUEUE_SIZE, undefined)
    assert.equal(env.OTEL_EXPORTER_OTLP_TIMEOUT, '2147483647')
    assert.equal(env.OTEL_EXPORTER_OTLP_HEADERS, 'a=b%3Bc%3D%3D')
    assert.equal(settings?.protocol, 'grpc')
    assert.deepEqual(settings?.propagators, ['b3'])
    assert.equal(warnings.length, 4)
  })

  it('choose the sampler', () => {
    for (const [name, ratio, followsParent] of [
      ['', 1, true],
      ['always_on', 1, false],
      ['always_off', 0, false],
      ['traceidratio', 0.25, false],
      ['parentbased_always_on', 1, true],
      ['parentbased_always_off', 0, true],
      ['parentbased_traceidratio', 0.25, true],
    ] as const) {
      const { settings } = read({ OTEL_TRACES_SAMPLER: name, OTEL_TRACES_SAMPLER_ARG: '0.25' })
      assert.deepEqual(settings?.sampling, { ratio, followsParent }, name)
    }
  })

  it('set the batches and the limits of spans', () => {
    const { settings } = read({
      OTEL_BSP_SCHEDULE_DELAY: '0',
      OTEL_BSP_EXPORT_TIMEOUT: '0',
      OTEL_BSP_MAX_QUEUE_SIZE: '30',
      OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '20',
      OTEL_ATTRIBUTE_COUNT_LIMIT: '5',
      OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT: '0',
      OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT: '8',
    })
    assert.deepEqual(settings?.batching, {
      scheduledDelayMillis: 0,
      exportTimeoutMillis: 2 ** 31 - 1,
      maxQueueSize: 30,
      maxExportBatchSize: 20,
    })
    assert.deepEqual(settings?.spanLimits, { attributeCountLimit: 0, attributeValueLengthLimit: 8 })
  })

  it('leave tracing off without a usable destination', () => {
    for (const [name, value, warns] of [
      ['OTEL_EXPORTER_OTLP_ENDPOINT', '', false],
      ['OTEL_SDK_DISABLED', 'TRUE', false],
      ['OTEL_TRACES_EXPORTER', 'none', false],
      ['OTEL_TRACES_EXPORTER', 'zipkin', true],
      ['OTEL_EXPORTER_OTLP_ENDPOINT', 'not a URL', true],
      ['OTEL_EXPORTER_OTLP_TRACES_ENDPOINT', 'localhost:4318', true],
    ] as const) {
      const { settings, warnings } = read({ [name]: value })
      assert.equal(settings, undefined)
      assert.deepEqual(
        warnings.map((warning) => warning.includes(name)),
        warns ? [true] : [],
      )
    }
  })
})

describe('propagators', () => {
  const [short, spanId] = ['ab'.repeat(8), 'cd'.repeat(8)]
  const trace = { traceparent: `00-${'ef'.repeat(16)}-${spanId}-01` }
  const b3 = (flags: string) => ({ traceparent: `00-${short.padStart(32, '0')}-${spanId}-${flags}` })
  const callerWith = (headers: Record<string, string>) => ({
    trace,
    traceHeaders: new Map(Object.entries(headers)),
  })

  it('read only the listed formats, and the last one wins', () => {
    const caller = callerWith({ b3: `${short}-${spanId}-1` })
    assert.equal(parentOf(caller, ['none', 'baggage']), undefined)
    assert.deepEqual(parentOf(caller, ['tracecontext', 'b3']), b3('01'))
    assert.deepEqual(parentOf(caller, ['b3', 'tracecontext']), trace)
    assert.equal(parentOf(callerWith({ b3: 'nonsense' }), ['b3']), undefined)
    const multi = callerWith({ 'x-b3-traceid': short, 'x-b3-spanid': spanId, 'x-b3-sampled': '0' })
    assert.deepEqual(parentOf(multi, ['b3multi']), b3('00'))
  })

  it('continue a trace from another node in any format', () => {
    assert.deepEqual(parentOf({ ...callerWith({}), forwarded: true }, ['b3']), trace)
    assert.equal(parentOf({ trace, forwarded: true }, ['none']), undefined)
  })
})
