import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { runGoTests } from './go-tests.ts'
import { ETCD_RELEASE } from '../../scripts/checks/needs.mjs'
import { edit, etcdPrograms, go, sourceOf } from './go.ts'
import type { Checks, Suite } from './suite.ts'

const EARLY = "Balsa allows membership changes in a cluster's first five seconds"

/** etcd's own API tests, with one member and with three. They start Balsa in place of etcd. */
export const etcdTests: Suite = {
  name: 'etcd',
  needs: 'Go and ports 20000 to 20050; 10 minutes, longer on the first run',
  isLong: true,
  known: {
    'TestMemberAdd/NotLearner/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
    'TestMemberAdd/Learner/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
    'TestMemberRemove/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
  },
  run: runEtcdTests,
}

/**
 * Excluded: users and TLS; tests that read etcd's files, logs or generated ids; tests that measure time or need a
 * binary with failpoints.
 */
const TESTS = {
  common: '^Test(KV|Txn|Compact|Watch|Lease|Member|Status$|Endpoint|VerifyHashKV|DefragOnline|WaitLeader)',
  e2e:
    '^Test(CtlV3(Lock.*|Elect|Put(Timeout|Ignore.*)|Get(Timeout|Rev|MinMaxCreateModRev|KeysOnly|CountOnly)|DelTimeout|' +
    'Watch(NoTLS|Timeout|Interactive|InteractiveNoTLS)?|LeaseKeepAlive(NoTLS)?|' +
    'Member(List.*|Add|AddAsLearner|Update|UpdateNoTLS)|ConsistentMemberList|MakeMirror.*)|' +
    'StartWatcherFromCompactedRevision|DeleteEventDrop.*|TxnRangeConsistency)$',
}

/** These follow from a test's parameters, whichever server it runs against. */
const ALLOWED_SKIPS = ['options not supported by RangeStream', 'Skipping test for single-member cluster']

async function runEtcdTests(checks: Checks): Promise<void> {
  const programs = etcdPrograms()
  const source = await sourceOf(`go.etcd.io/etcd/tests/v3@${ETCD_RELEASE}`)
  // Fetch its sibling modules in etcd's repository like any other dependency.
  edit(join(source, 'go.mod'), /^replace \([^)]*\)/m, '')
  edit(join(source, 'go.mod'), /^toolchain .*/m, '')
  withoutTls(source)

  const bin = temporaryDirectory()
  for (const name of ['etcdctl', 'etcdutl']) symlinkSync(join(programs, name), join(bin, name))
  const standin = fileURLToPath(new URL('etcd-standin.mjs', import.meta.url))
  writeFileSync(join(bin, 'etcd'), `#!/bin/sh\nexec '${process.execPath}' '${standin}' "$@"\n`, {
    mode: 0o755,
  })
  for (const [name, only] of Object.entries(TESTS)) {
    const program = join(source, `${name}.test`)
    await go(source, 'test', '-tags', 'e2e', '-c', '-o', program, `./${name}`)
    await runGoTests(checks, {
      program,
      folder: join(source, name),
      only,
      allowedSkips: ALLOWED_SKIPS,
      args: [`-bin-dir=${bin}`],
    })
  }
}

/** Runs the client tests with one member and with three, but not with generated certificates. */
function withoutTls(source: string): void {
  const sizes = [
    ['One', 1],
    ['Three', 3],
  ].map(([name, size]) => `{name: "${name}", config: config.ClusterConfig{ClusterSize: ${size}}}`)
  const cases = 'func e2eClusterTestCases() []testCase {'
  const plain = `${cases}\n\tif true {\n\t\treturn []testCase{${sizes.join(', ')}}\n\t}`
  edit(join(source, 'common/e2e_test.go'), cases, plain)
  edit(
    join(source, 'e2e/watch_test.go'),
    /e2e\.ClientConfig\{ConnectionType: e2e\.ClientTLS\}/g,
    'e2e.ClientConfig{}',
  )
}
