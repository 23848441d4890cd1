import type { IncomingMessage } from 'node:http'
import { FaultsError } from '../faults-error.ts'
import { type JsonResponse, LoopbackServer } from '../local/loopback-server.ts'
import { parseLinkFaults } from './link-faults.ts'
import type { Relay } from './relay.ts'

const MAX_BODY_BYTES = 64 * 1024

/**
 * Lets other local processes control the relay.
 *
 * - `GET /faults`, `PUT /faults`: all link faults, as JSON. A PUT returns once they are in effect.
 * - `PUT /nodes/n2/start`: the process that owns the cluster restarts a dead node as its own child.
 *
 * It uses PUT rather than POST because a web page cannot send a cross-origin PUT without permission.
 *
 * @param start restarts a dead node, or throws a FaultsError
 */
export function listenForFaults(
  relay: Relay,
  start: (id: string) => void | Promise<void>,
): Promise<LoopbackServer> {
  return LoopbackServer.listen(async (route, request): Promise<JsonResponse> => {
    try {
      const [, id] = /^PUT \/nodes\/([^/]+)\/start$/.exec(route) ?? []
      if (route === 'PUT /faults') relay.setFaults(parseLinkFaults(await readJson(request), relay.nodes))
      else if (id !== undefined) await start(decodeURIComponent(id))
      else if (route !== 'GET /faults') return { status: 404, body: { error: `no such route: ${route}` } }
      return { status: 200, body: relay.faults }
    } catch (error) {
      const status = error instanceof FaultsError ? 400 : 500
      return { status, body: { error: (error as Error).message } }
    }
  })
}

async function readJson(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = []
  let size = 0
  for await (const chunk of request as AsyncIterable<Buffer>) {
    size += chunk.length
    if (size > MAX_BODY_BYTES) throw new FaultsError('request body too large')
    chunks.push(chunk)
  }
  try {
    return JSON.parse(Buffer.concat(chunks).toString('utf8'))
  } catch (error) {
    throw new FaultsError(`invalid JSON: ${(error as Error).message}`)
  }
}
