import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryFolder } from '../../test/support/temporary-folder.ts'
import { runGoTests } from './go-tests.ts'
import { edit, ETCD, etcdPrograms, go, sourceOf } from './go.ts'
import type { Checks, Suite } from './suite.ts'

const EARLY = "Balsa allows membership changes in a cluster's first five seconds"

/** etcd's own tests of its API, for one member and for three. They start Balsa in etcd's place. */
export const etcdTests: Suite = {
  name: 'etcd',
  needs: "Go and ports 20000 to 20050; 10 minutes, longer on the first run",
  isLong: true,
  known: {
    'TestMemberAdd/NotLearner/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
    'TestMemberAdd/Learner/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
    'TestMemberRemove/StrictReconfigCheck/NoWaitForQuorum/Three': EARLY,
  },
  run: runEtcdTests,
}

/**
 * Left out: users and TLS; what reads etcd's files, its logs or the ids that it makes up; what measures time or wants
 * a program with failpoints.
 */
const TESTS = {
  common: '^Test(KV|Txn|Compact|Watch|Lease|Member|Status$|Endpoint|VerifyHashKV|DefragOnline|WaitLeader)',
  e2e:
    '^Test(CtlV3(Lock.*|Elect|Put(Timeout|Ignore.*)|Get(Timeout|Rev|MinMaxCreateModRev|KeysOnly|CountOnly)|DelTimeout|' +
    'Watch(NoTLS|Timeout|Interactive|InteractiveNoTLS)?|LeaseKeepAlive(NoTLS)?|' +
    'Member(List.*|Add|AddAsLearner|Update|UpdateNoTLS)|ConsistentMemberList|MakeMirror.*)|' +
    'StartWatcherFromCompactedRevision|DeleteEventDrop.*|TxnRangeConsistency)$',
}

async function runEtcdTests(checks: Checks): Promise<void> {
  const programs = await etcdPrograms()
  const source = await sourceOf(`go.etcd.io/etcd/tests/v3@${ETCD}`)
  // Its neighbours in etcd's repository are modules like others here.
  edit(join(source, 'go.mod'), /^replace \([^)]*\)/m, '')
  edit(join(source, 'go.mod'), /^toolchain .*/m, '')
  withoutTls(source)

  const bin = temporaryFolder()
  for (const name of ['etcdctl', 'etcdutl']) symlinkSync(join(programs, name), join(bin, name))
  const standin = fileURLToPath(new URL('etcd-standin.mjs', import.meta.url))
  writeFileSync(join(bin, 'etcd'), `#!/bin/sh\nexec '${process.execPath}' '${standin}' "$@"\n`, {
    mode: 0o755,
  })
  for (const [name, only] of Object.entries(TESTS)) {
    const program = join(source, `${name}.test`)
    await go(source, 'test', '-tags', 'e2e', '-c', '-o', program, `./${name}`)
    await runGoTests(checks, { program, folder: join(source, name), only, args: [`-bin-dir=${bin}`] })
  }
}

/** The tests of clients are run with one member and with three, but not with certificates that they make. */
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
