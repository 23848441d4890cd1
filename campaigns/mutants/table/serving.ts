import { tests, type Mutant } from '../mutant.ts'

/** Mistakes between the core and the user: driver, services, client library. */
export const SERVING: readonly Mutant[] = [
  {
    name: 'proposal-sent-again-on-regained-leadership',
    mistake:
      'What waits when leadership is lost is proposed again when it is regained, although it may be in the log',
    edits: [
      {
        file: 'src/replica/writes/proposals.ts',
        find: `    for (const { request } of inLog) request?.fail(unknown)\n`,
        replace: `    for (const { request } of inLog) if (unknown.notExecuted) request?.fail(unknown)\n    this.#queued = inLog\n`,
      },
    ],
    caughtBy: tests('replica/proposals'),
  },
  {
    name: 'timeout-reported-as-failure',
    mistake: 'A write whose time is over is reported as failed, though it may happen yet',
    edits: [
      {
        file: 'src/client/dispatch/calls.ts',
        find: `    if (this.outcomeUnknown) {\n      return new OutcomeUnknownError(\n        \`no response`,
        replace: `    if (this.outcomeUnknown && this.timeoutMs < 0) {\n      return new OutcomeUnknownError(\n        \`no response`,
      },
    ],
    caughtBy: tests('client/outcomes'),
  },
  {
    name: 'proxy-loop',
    mistake: 'A follower passes on what was passed on to it: two nodes that name each other never answer',
    edits: [
      {
        file: 'src/services/router.ts',
        find: `  return caller.forwarded !== true && responder.stream === undefined`,
        replace: `  return caller !== undefined && responder.stream === undefined`,
      },
    ],
    caughtBy: tests('services/forwarding'),
  },
]
