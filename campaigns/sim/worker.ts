/** A process of its own that runs what it is sent, one after the other. */
import type { RunRequest } from './jobs.ts'
import { scenarioOf } from './scenario.ts'

process.on('message', (request: RunRequest) => {
  void scenarioOf(request.seed, request)
    .run()
    .then((result) => process.send!({ ...result, history: [] }))
})
