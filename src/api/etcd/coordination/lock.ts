import { status } from '../../../rpc/status.ts'
import { BlockingCaller } from '../../queue/blocking-caller.ts'
import { EtcdError } from '../errors.ts'
import { leaseIdForPut } from '../lease.ts'
import type { EtcdNode } from '../node.ts'
import { EtcdQueue } from './queue.ts'
import type { MethodHandler } from '../calls.ts'

const EXPIRED = new EtcdError(status.UNKNOWN, 'mutex: session is expired')

/** The unary methods of `v3lockpb.Lock`. */
export function lockMethods(node: EtcdNode): Readonly<Record<string, MethodHandler>> {
  return {
    async Lock(request: { readonly name: Uint8Array; readonly lease: string }, caller) {
      const blockingCaller = new BlockingCaller(caller, node.deps.guards)
      const queue = new EtcdQueue(node, request.name)
      const waiter = await queue.join(leaseIdForPut(request.lease), blockingCaller)
      const revision = await queue.wait(waiter, blockingCaller)
      if (revision === undefined) throw EXPIRED
      return { header: node.header(revision), key: waiter.key }
    },
    async Unlock({ key }: { readonly key: Uint8Array }, caller) {
      const { revision } = await node.store.write({ type: 'delete', key }, caller)
      return { header: node.header(revision) }
    },
  }
}
