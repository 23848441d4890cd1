/** A worker process that runs the seeds it is sent, one at a time. */
import type { RunRequest } from './jobs.ts'
import { scenarioOf } from './scenario.ts'

process.on('message', (request: RunRequest) => {
  void scenarioOf(request.seed, request)
    .run()
    .then((result) => process.send!({ ...result, history: [] }))
})
