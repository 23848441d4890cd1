import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { nodeLogLevel } from '../../../src/api/balsa/log-level-service.ts'
import { explain } from '../../../src/cli/failure.ts'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import { unreachableError } from '../../../src/requests/peer-channels.ts'
import { grpcError } from '../../../src/rpc/grpc-errors.ts'
import type { StreamStatus } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { type ErrorDetail, toError } from '../../../src/wire/errors/error-detail.ts'

describe('a relayed request for the log level', () => {
  /** The advice for an operator, after the call to the other node has failed. */
  async function adviceAfter(cause: StreamStatus): Promise<string> {
    const method = nodeLogLevel({
      id: 'n1',
      logger: pino({ level: 'silent' }),
      replica: { accessControl: AccessControl.NONE, servingGuard: { refusal: undefined } as never },
      members: { others: new Map([['n2', 'n2:1']]) },
      channels: { invoke: () => Promise.reject(grpcError(unreachableError(cause, 'n2'))) },
    })
    const body = { level: '', node: 'n2', relay: true }
    const detail = await new Promise<ErrorDetail>(
      (fail) => void method.execute({ body, caller: {}, fail } as never, undefined as never),
    )
    return explain(toError(detail, { write: false })).advice
  }

  it('asks for an upgrade only if the other node lacks the method', async () => {
    const unknown = { code: status.UNIMPLEMENTED, details: '', diagnosis: 'METHOD_UNKNOWN' } as const
    assert.match(await adviceAfter(unknown), /^Upgrade all nodes/)
    assert.doesNotMatch(await adviceAfter({ code: status.UNAVAILABLE, details: '' }), /Upgrade/)
  })
})
