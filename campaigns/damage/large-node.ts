// The child process of `largeComparison`.
import { type Run, runNode } from './large-store.ts'

process.on('message', (run: Run) => void runNode(run).then((result) => process.send!(result)))
