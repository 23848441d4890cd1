import { join } from 'node:path'
import { runGoTests } from './go-tests.ts'
import { go, sourceOf } from './go.ts'
import { startNode, type Checks, type Suite } from './suite.ts'

/** Kubernetes' own custom resource tests, with a real API server that stores its objects in Balsa. */
export const kubernetes: Suite = {
  name: 'kubernetes',
  needs: 'Go; 5 minutes, longer on the first run',
  isLong: true,
  run: runKubernetesTests,
}

const MODULE = 'k8s.io/apiextensions-apiserver@v0.37.2'

/** These test schema validation and request formats, not the store. */
const EXCLUDED =
  'Validat|Schema|Deprecation|CABundle|Defaulting|ListTypes|YAML|Ratcheting|Discovery|Columns|OpenAPI|APIApproval|' +
  'Invalid|FieldsIn|PruningCreate|PruningEmb|EmbeddedRes|ZeroValue'

async function runKubernetesTests(checks: Checks): Promise<void> {
  const source = await sourceOf(MODULE)
  // One test looks for this binary's name in the stored data.
  const program = join(source, 'integration.test')
  await go(source, 'test', '-vet=off', '-c', '-o', program, './test/integration')
  await using cluster = await startNode()
  await runGoTests(checks, {
    ...{ program, folder: join(source, 'test/integration'), only: '.', without: EXCLUDED },
    env: { KUBE_INTEGRATION_ETCD_URL: `http://${cluster.nodes[0]!.clientAddress}` },
  })
}
