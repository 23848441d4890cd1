import { type BalsaClient, depsOf } from '../../../src/client/client.ts'
import type { CallBody } from '../../../src/client/dispatch/calls.ts'
import type { BalsaError } from '../../../src/common/errors.ts'

/** Observes a client's requests, so that the checks hold the library only to what the cluster has told it. */
export class RequestLog {
  /** The leases whose renewal was refused for the client's credentials, and has not succeeded since. */
  readonly refusedLeases = new Set<bigint>()
  writes = 0
  #onNextSuccess: (() => void) | undefined

  constructor(client: BalsaClient) {
    const { dispatcher } = depsOf(client)
    const submit = dispatcher.submit.bind(dispatcher)
    dispatcher.submit = (name, body, size, timeoutMs, signal, reject, outlivesClose) => {
      if (body.type === 'write') this.writes++
      const renewed = body.type === 'read' && body.leases?.renew ? body.leases.leases : []
      const onSuccess = this.#onNextSuccess
      this.#onNextSuccess = undefined
      const complete = (result: never): void => {
        for (const lease of renewed) this.refusedLeases.delete(lease)
        onSuccess?.()
        body.complete(result)
      }
      const fail = (error: BalsaError): void => {
        if (error.code === 'UNAUTHENTICATED') for (const lease of renewed) this.refusedLeases.add(lease)
        reject(error)
      }
      submit(name, { ...body, complete } as CallBody, size, timeoutMs, signal, fail, outlivesClose)
    }
  }

  /** Calls back if the next request that the client makes succeeds. */
  followNext(onSuccess: () => void): void {
    this.#onNextSuccess = onSuccess
  }
}
