// A call that consists of several requests queues again for each of them. In a burst under a rate limit, they would
// time out behind the requests of the other calls, and so spend the limit on calls that never finish.
import type { CallOptions } from './arguments.ts'

/** A symbol passes through public methods, which refuse unknown options. */
const IS_PACED = Symbol('isPaced')

/** Options for a request whose timeout starts over for as long as a rate limit slows the client down. */
export function paced<Options extends CallOptions>(options: Options): Options {
  return { ...options, [IS_PACED]: true }
}

/** Like `paced`, unless the caller has set a timeout. */
export function pacedByDefault<Options extends CallOptions>(options: Options): Options {
  return options.timeoutMs === undefined ? paced(options) : options
}

export function isPaced(options: CallOptions | undefined): boolean {
  return options !== undefined && IS_PACED in options
}
