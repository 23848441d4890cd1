import { needsLogin } from '../../../rpc/caller-headers.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import { decodeCommand } from '../../../wire/log/command.ts'
import { type ClientRequest, isPing } from '../../../wire/exchange/frames.ts'
import { WireError } from '../../../wire/encoding/protobuf.ts'
import type { Command } from '../../../wire/types.ts'
import { KV_METHODS, methodOfRead, methodOfWrite } from '../../../requests/kv-methods.ts'
import type { ExchangeHost } from './host.ts'
import type { FrameResponder } from './frame-responder.ts'
import { guarded } from '../../../common/error-handler.ts'

/** Passes a request from a frame to the router, or holds it if it is the copy of a fast write. */
export function submit(
  host: ExchangeHost,
  { id, body }: ClientRequest,
  caller: Caller,
  responder: FrameResponder,
): void {
  const { router } = host
  switch (body.type) {
    case 'command':
    case 'hold': {
      if (body.type === 'hold' && isPing(body)) return responder.pinged(id)
      let command: Command
      try {
        command = decodeCommand(body.command)
      } catch (error) {
        if (!(error instanceof WireError)) throw error
        return body.type === 'hold' ? responder.held(undefined, id) : responder.reject(id, error)
      }
      if (body.type === 'command')
        return router.submit(methodOfWrite(command.operation), command, caller, responder, id, body.command)
      const user = host.admission.callers.userOf(caller)
      const isUntrusted = needsLogin(caller) && !host.replica.machine.accessControl.enabled
      if (user instanceof Promise || isUntrusted) return responder.held(undefined, id)
      return host.replica.store.hold(
        command,
        body.command,
        user,
        guarded((holding) => responder.held(holding, id), responder.abort),
      )
    }
    case 'read':
      return router.submit(methodOfRead(body), body, caller, responder, id)
    case 'openSession':
      return router.submit(KV_METHODS.OpenSession, { type: 'open', ttlMs: body.ttlMs }, caller, responder, id)
    case 'closeSession':
      return router.submit(
        KV_METHODS.CloseSession,
        { type: 'close', session: body.session },
        caller,
        responder,
        id,
      )
  }
}
