import { tests, type Mutant } from '../mutant.ts'

/** Bugs between the core and the user: driver, services and client library. */
export const SERVING: readonly Mutant[] = [
  {
    name: 'proposal-sent-again-on-regained-leadership',
    mistake:
      'Proposals pending when leadership is lost are proposed again when it is regained, although they may be in the log',
    edits: [
      {
        file: 'src/replica/writes/proposals.ts',
        find: `this.#appended.failAll(outcomeUnknown)`,
        replace: `this.#queued = this.#appended.all`,
      },
    ],
    caughtBy: tests('replica/writes/proposals'),
  },
  {
    name: 'timeout-reported-as-failure',
    mistake: 'A timed-out write is reported as failed, although it may still be applied',
    edits: [
      {
        file: 'src/client/dispatch/calls.ts',
        find: `    if (this.outcomeUnknown) {
      // The reason may say`,
        replace: `    if (this.outcomeUnknown && this.timeoutMs < 0) {
      // The reason may say`,
      },
    ],
    caughtBy: tests('client/outcomes'),
  },
  {
    name: 'proxy-loop',
    mistake:
      'A follower forwards an already forwarded request, so two nodes that point to each other never respond',
    edits: [
      {
        file: 'src/requests/router.ts',
        find: `  return caller.forwarded !== true && responder.stream === undefined`,
        replace: `  return caller !== undefined && responder.stream === undefined`,
      },
    ],
    caughtBy: tests('requests/forwarding'),
  },
]
