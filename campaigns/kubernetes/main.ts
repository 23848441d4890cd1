// The lab (./lab) is Kubernetes 1.34 with five workers, each with its own kubelet, containerd and namespaces, and no
// route to the outside. It runs only on x86-64; where it cannot run, the campaign is skipped with a notice. It installs
// Debian packages such as containerd, and keeps its other downloads in $TOOLS (default: kube-lab-tools in the temporary
// directory).
//
// The client is a pod that writes numbered keys and holds a lock, with the library's default timeouts. A step fails if
// a call fails, a write or the lock is lost, or the voters are wrong. The steps that interrupt a restore or a recovery
// fail if pods of two clusters are ready at once, or if any pod lacks a write. To save time, the campaign lowers
// the chart's drainMs to two seconds.
//
// The lab differs from a real cluster:
// - Images cannot be pulled. They are packed from dist on a stand-in for the Node.js image, which --dockerfile also
//   uses.
// - Volumes are local directories without size limits, twenty per worker, each usable once.
// - Network policies are accepted but not enforced, and there are no load balancers or zones.
//
// To work on a step, keep the lab running:
//
//   lab=$(mktemp -d)
//   npm run campaign -- kubernetes --lab "$lab" --only install,scale
//   npm run campaign -- kubernetes --lab "$lab" --only drain   # continues with that installation
//   "$lab"/bin/kubectl -n chart get pods                       # helm is there too
//   campaigns/kubernetes/lab/machine.sh "$lab" node2 off       # a power cut; also: on, run COMMAND
//   campaigns/kubernetes/lab/down.sh "$lab"
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { CHART_RELEASE, type ImageOptions, loadCurrentImage, releaseObstacle } from './images.ts'
import { Installation } from './installation.ts'
import { Lab } from './lab.ts'
import { type Step, STEPS } from './steps.ts'

const program = new Command('npm run campaign -- kubernetes')
  .description(
    'Runs the Helm chart and the manifests on a real Kubernetes cluster on this machine, and disrupts them while a client writes and ' +
      'holds a lock. Needs root, Debian 12, cgroup v1 and micromamba, and installs everything else.',
  )
  .option('--only <steps>', 'run these steps, separated by commas; install is added if they need it')
  .option(
    '--lab <directory>',
    'use the lab in this directory, start it if needed, and leave it running',
    (path) => resolve(path),
  )
  .option('--dockerfile', 'build the images with the Dockerfile, which takes minutes longer', false)
  .option('--old <directory>', `a built tree of ${CHART_RELEASE} (default: build it from Git)`, (path) =>
    resolve(path),
  )
  .addHelpText(
    'after',
    `\nSteps:\n${STEPS.map(({ name, title }) => `  ${name.padEnd(17)}${title}`).join('\n')}`,
  )
const flags = program.parse().opts<ImageOptions & { readonly only?: string; readonly lab?: string }>()
const names = flags.only?.split(',') ?? STEPS.map(({ name }) => name)
for (const name of names)
  if (!STEPS.some((step) => step.name === name)) program.error(`unknown step "${name}"; see --help`)

const interruption = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort())
// A closed pipe must not prevent the cleanup.
process.stdout.on('error', () => interruption.abort())
const print = (text: string): void => console.log(`[${Math.round(process.uptime())} s] ${text}`)
const lab = new Lab(flags.lab ?? mkdtempSync(join(tmpdir(), 'balsa-kube-')), interruption.signal, print)

const needsInstall = !lab.isUp && STEPS.some(({ name, separate }) => names.includes(name) && !separate)
const chosen = STEPS.filter(({ name }) => names.includes(name) || (name === 'install' && needsInstall))
const counts = { passed: 0, failed: 0, skipped: chosen.length }

function skip(what: string, reason: string): void {
  console.log(`######## SKIPPED: ${what} did not run: ${reason} ########`)
}

function fail(what: string, error: unknown): void {
  counts.failed++
  console.log(`failed: kubernetes, ${what}: ${(error as Error).message}`)
}

/** Returns whether later steps can use the shared installation. */
async function runStep(step: Step, tag: string): Promise<boolean> {
  const obstacle = step.needsRelease && (await releaseObstacle(lab, flags))
  if (obstacle) {
    skip(step.name, obstacle)
    return true
  }
  print(`${step.name}: ${step.title}`)
  const cluster = new Installation(lab, step.separate ?? 'chart')
  const error = await step.run(cluster, tag, flags).catch((error: Error) => error)
  interruption.signal.throwIfAborted()
  counts.skipped--
  if (error) {
    fail(step.name, error)
    await cluster.printDiagnostics()
  } else {
    counts.passed++
    print(`passed: ${step.name}`)
  }
  return !error || step.separate !== undefined || (await cluster.isUsable())
}

async function runSteps(): Promise<void> {
  const obstacle = await lab.obstacle()
  if (obstacle) return skip('the Kubernetes campaign', obstacle)
  if (!lab.isUp) {
    print(`starting Kubernetes in ${lab.directory}; the first run also installs it`)
    await lab.up()
  }
  const tag = await loadCurrentImage(lab, flags)
  let broken: string | undefined
  for (const step of chosen) {
    if (broken && !step.separate) skip(step.name, `it needs the cluster that failed in ${broken}`)
    else if (!(await runStep(step, tag))) broken = step.name
  }
}

try {
  await runSteps()
} catch (error) {
  if (interruption.signal.aborted) print('interrupted')
  else fail('setup', error)
}
if (flags.lab === undefined) {
  if (lab.isUp) {
    print('stopping Kubernetes')
    await lab.down().catch((error) => fail('cleanup', error))
  } else rmSync(lab.directory, { recursive: true, force: true })
} else if (lab.isUp) print(`to stop the lab: campaigns/kubernetes/lab/down.sh ${lab.directory}`)
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed > 0 || interruption.signal.aborted ? 1 : 0
