import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { unaryCall } from '../../src/client/network/unary-call.ts'
import { BalsaClient } from '../../src/client/client.ts'
import type { RunningNode } from '../../src/server/node.ts'
import { kvMethods, type BytesMethod } from '../../src/wire/services.ts'
import type { Codec } from '../../src/wire/encoding/codec.ts'
import { NO_SESSION } from '../../src/wire/unary/header.ts'
import { openSessionRequest, openSessionResponse } from '../../src/wire/unary/sessions.ts'
import { grantLeaseRequest, grantLeaseResponse } from '../../src/wire/commands/grant-lease.ts'
import { putRequest, putResponse } from '../../src/wire/commands/put.ts'
import { peersOf, type Settings, startMember } from '../support/live-cluster.ts'

const DAY_MS = 24 * 60 * 60 * 1000

/** Runs the only node of the recorded cluster in a directory that ends with `n1`. */
export async function withNode<T>(
  directory: string,
  use: (client: BalsaClient, node: RunningNode) => Promise<T>,
  settings: Settings = {},
): Promise<T> {
  const peers = await peersOf(1)
  const node = await startMember({ id: 'n1', dir: directory, peers, clusterName: 'recorded' }, settings)
  const client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 20_000 })
  try {
    // The client waits until the node becomes leader. Raw calls do not.
    await client.get('city')
    return await use(client, node)
  } finally {
    await client.close()
    await node.stop()
  }
}

/** The address of the node to call. */
export type Callee = Pick<RunningNode, 'clientAddress'>

/** Opens a session, which stays open when the client is closed. */
export async function openSession(node: Callee): Promise<number> {
  return (await call(node, kvMethods.OpenSession, openSessionRequest, openSessionResponse, { ttlMs: DAY_MS }))
    .session
}

/** Grants a lease that is never revoked. */
export async function grantLease(node: Callee): Promise<string> {
  const command = { ...NO_SESSION, operation: { type: 'grantLease', lease: 0n, ttlMs: DAY_MS } } as const
  return `${(await call(node, kvMethods.GrantLease, grantLeaseRequest, grantLeaseResponse, command)).lease}`
}

/** Makes a call as a generic gRPC client would. */
function call<Request, Response>(
  { clientAddress }: Callee,
  { path }: BytesMethod,
  request: Codec<Request>,
  response: Codec<Response>,
  value: Request,
): Promise<Response> {
  const method = { path, requestSerialize: request.encode, responseDeserialize: response.decode }
  return unaryCall(clientAddress, method, value, 10_000)
}

/** Sends the first write of a session. Resolves to its revision, which is the same if the write is repeated. */
export async function putOnce(node: Callee, session: number, name = 'once'): Promise<number> {
  const [key, value] = [Buffer.from(name), Buffer.from('1')]
  const operation = { type: 'put', key, value, lease: undefined, previous: false, ttlMs: undefined } as const
  const command = { session, sequence: 1, firstUnacked: 1, operation }
  return (await call(node, kvMethods.Put, putRequest, putResponse, command)).revision
}

/** Fills an empty directory over four terms, and several segments of the log. Calls `ended` when the directory is as `kill -9` would leave it. */
export async function fill(directory: string, ended: (node: RunningNode) => Promise<void>): Promise<void> {
  await withNode(directory, async (client) => {
    for (const city of ['London', 'Paris', 'Rome']) await client.put('city', city)
    await client.put('gone', 'x')
    await client.delete('gone')
    await client.put('large', 'large '.repeat(1000))
  })
  // A small node has small segments.
  await withNode(directory, (client) => rotateLog(client, directory), {
    memory: '256MiB',
    checkpointIntervalMs: '100',
  })
  await withNode(directory, async (client, node) => {
    await client.put('leased', 'for a day', { leaseId: await grantLease(node) })
    const session = await openSession(node)
    await putOnce(node, session)
    await client.put('session', `${session}`)
    await client.changeMembers([{ action: 'learner', id: 'n2', peerAddress: '127.0.0.1:1' }])
    await client.changeMembers([{ action: 'remove', id: 'n2' }])
  })
  await withNode(directory, async (client, node) => {
    await client.putMany([
      ['after/1', 'the checkpoint'],
      ['after/2', ''],
    ])
    await client.put('city', 'Oslo')
    await ended(node)
  })
}

/** Writes until the log has a closed segment, and leaves no key. */
async function rotateLog(client: BalsaClient, directory: string): Promise<void> {
  while (!existsSync(join(directory, 'log-3'))) await client.put('filler', Buffer.alloc(100_000))
  await client.delete('filler')
}
