import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import * as otel from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { type Histogram, MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { BalsaClient, InvalidArgumentError, openTelemetry } from '../../src/index.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { FakeCluster } from './support.ts'

class ManualReader extends MetricReader {
  protected async onShutdown(): Promise<void> {}
  protected async onForceFlush(): Promise<void> {}
}

function startSdk() {
  const exporter = new InMemorySpanExporter()
  const reader = new ManualReader()
  otel.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  otel.trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  )
  otel.metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }))
  return { exporter, reader }
}

describe('openTelemetry', () => {
  afterEach(() => {
    for (const api of [otel.context, otel.trace, otel.metrics]) api.disable()
  })

  it('records a child span and metrics once an SDK has started, and sends the context', async () => {
    const cluster = new FakeCluster()
    const { clock, n1, n2 } = cluster
    const client = cluster.client({ hooks: openTelemetry(otel) })
    await Promise.all([client.put('k', 'v'), clock.advance(20)])
    assert.equal(n1.requests.at(-1)!.trace, undefined)

    const { exporter, reader } = startSdk()
    cluster.elect(n2, 2)
    const parent = {
      traceId: 'ab'.repeat(16),
      spanId: 'cd'.repeat(8),
      traceFlags: 1,
      traceState: otel.createTraceState('a=b'),
    }
    const context = otel.trace.setSpanContext(otel.ROOT_CONTEXT, parent)
    await Promise.all([otel.context.with(context, () => client.put('k', 'v')), clock.advance(100)])

    const span = exporter.getFinishedSpans()[0]!
    const attributes = {
      'db.system.name': 'balsa',
      'db.operation.name': 'put',
      'server.address': 'b',
      'server.port': 1,
    }
    assert.equal(span.kind, otel.SpanKind.CLIENT)
    assert.equal(span.parentSpanContext?.spanId, parent.spanId)
    assert.deepEqual(span.attributes, { ...attributes, 'balsa.attempts': 2 })
    const traceparent = `00-${parent.traceId}-${span.spanContext().spanId}-01`
    assert.deepEqual(n2.requests.at(-1)!.trace, { traceparent, tracestate: 'a=b' })

    const { metrics } = (await reader.collect()).resourceMetrics.scopeMetrics[0]!
    assert.deepEqual(
      metrics.map(({ descriptor }) => descriptor.name),
      ['db.client.operation.duration', 'balsa.client.retries'],
    )
    const [duration, retries] = metrics.map(({ dataPoints }) => dataPoints[0]!)
    assert.deepEqual(duration!.attributes, attributes)
    // Three round trips on the manual clock: the refusal, the new leader's hello, and the response.
    assert.equal((duration!.value as Histogram).sum, 0.006)
    assert.equal(retries!.value, 1)
  })

  it('sends no context if OTEL_PROPAGATORS is none', async (t) => {
    process.env.OTEL_PROPAGATORS = 'none'
    t.after(() => delete process.env.OTEL_PROPAGATORS)
    const { exporter } = startSdk()
    const cluster = new FakeCluster()
    const client = cluster.client({ hooks: openTelemetry(otel) })
    await Promise.all([client.put('k', 'v'), cluster.clock.advance(20)])
    assert.equal(exporter.getFinishedSpans().length, 1)
    assert.equal(cluster.n1.requests.at(-1)!.trace, undefined)
  })

  it('works with a real node, and marks the spans of failed calls', async () => {
    const { exporter } = startSdk()
    await using node = await startLiveNode()
    await using client = new BalsaClient({
      endpoints: [node.clientAddress],
      timeoutMs: 30_000,
      hooks: openTelemetry(otel),
    })
    await client.put('k', 'v')
    assert.equal((await client.get('k'))?.text(), 'v')
    await assert.rejects(client.compact(1000), InvalidArgumentError)
    assert.deepEqual(
      exporter
        .getFinishedSpans()
        .map(({ name, status, attributes }) => [name, status.code, attributes['error.type']]),
      [
        ['put', otel.SpanStatusCode.UNSET, undefined],
        ['get', otel.SpanStatusCode.UNSET, undefined],
        ['compact', otel.SpanStatusCode.ERROR, 'INVALID_ARGUMENT'],
      ],
    )
  })

  it('explains which arguments it expects', () => {
    for (const wrong of [undefined, otel.trace])
      assert.throws(() => openTelemetry(wrong as never), /requires the @opentelemetry\/api module/)
  })
})
