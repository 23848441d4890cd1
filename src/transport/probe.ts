import type { Clock } from '../common/clock.ts'
import type { Dial } from '../rpc/message-stream.ts'
import { encodeHello, type Hello } from '../wire/peers/hello.ts'
import { decodePeerFrame } from '../wire/peers/message.ts'
import { connectMethod } from '../wire/services.ts'
import { foreignNodeOf, helloToUntrusted, type LocalIdentity } from './hello.ts'
import type { ForeignNode } from './transport.ts'

export interface ProbeOptions {
  readonly self: LocalIdentity
  readonly dial: Dial
  readonly clock: Clock
  readonly timeoutMs: number
}

/**
 * Asks the node at a peer address which cluster it belongs to, with a Hello that is addressed to nobody. An older
 * release refuses that Hello, and its refusal names its cluster too.
 */
export function probe(address: string, options: ProbeOptions): Promise<ForeignNode | undefined> {
  const { self, dial, clock, timeoutMs } = options
  return new Promise((resolve) => {
    const finish = (hello?: Hello): void => {
      timer.cancel()
      stream.abort()
      resolve(hello && foreignNodeOf(self, hello, hello.refusal === '' && hello.verdict !== 'notMember'))
    }
    const timer = clock.after(timeoutMs, () => finish())
    const stream = dial(address, connectMethod.path, {
      message: (bytes) => finish(helloIn(bytes)),
      closed: () => finish(),
    })
    stream.send(encodeHello(helloToUntrusted(self, '')))
  })
}

function helloIn(bytes: Uint8Array): Hello | undefined {
  try {
    return decodePeerFrame(bytes).hello
  } catch {
    return undefined // Something other than a node listens there.
  }
}
