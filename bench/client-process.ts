// Runs one client in a child process. clients.ts starts it and sends it tasks over IPC. It exits when the IPC channel
// closes.
import { BalsaClient } from '../src/index.ts'
import { count, type SerializedCounts } from './load.ts'
import type { ClientCertificates } from './clusters/unary.ts'
import { workloadOf, type Op, type WorkloadOptions } from './workload.ts'

/** Sent to the child process, once per result row. */
export interface Task extends WorkloadOptions {
  readonly endpoints: readonly string[]
  /** Undefined disables TLS. */
  readonly tls?: ClientCertificates | undefined
  /** True if the library runs on grpc-js. */
  readonly grpcJs?: boolean | undefined
  readonly op: Op
  /** The number of concurrent operations in this process. */
  readonly inFlight: number
  readonly warmUpMs: number
  readonly measureMs: number
}

/** Sent by the child process when it starts a task, and when it finishes or fails. */
export type Report =
  | { readonly type: 'begun' }
  | {
      readonly type: 'counted'
      readonly counted: SerializedCounts
      readonly writes: { begun: number; acknowledged: number }
    }
  | { readonly type: 'failed'; readonly text: string }

async function runTask(task: Task): Promise<void> {
  const Client = task.grpcJs ? (await import('../src/grpc-js.ts')).BalsaClient : BalsaClient
  await using client = new Client({ endpoints: [...task.endpoints], tls: task.tls })
  const { run, writes } = workloadOf(task.op, client, task)
  sendReport({ type: 'begun' })
  const counted = await count({ ...task, run })
  sendReport({ type: 'counted', counted, writes })
}

function sendReport(report: Report): void {
  process.send!(report)
}

process.on('message', (task: Task) => {
  runTask(task).catch((error: unknown) => sendReport({ type: 'failed', text: String(error) }))
})
