// Works on the volume of a node that is not running: node -e SCRIPT volume STEP [ARGUMENTS OF balsa restore]
//
// A restore or recovery builds a new cluster next to the data on one volume, and commits by writing `finished` to the
// ConfigMap NAME-maintenance. It changes no node's data. Each pod compares its own volume with that record before its
// node starts. The scheduler never runs a job together with a node or another job.
/* oxlint-disable no-console, typescript/no-unsafe-argument, typescript/no-unsafe-assignment,
   typescript/no-unsafe-call, typescript/no-unsafe-member-access, typescript/no-unsafe-return
   -- Plain JavaScript that parses untyped JSON. */
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { request } from 'node:https'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

const [step, ...restoreArguments] = process.argv.slice(2)
const { env } = process
const { BALSA_ID: node, BALSA_DATA: data } = env
const latestTask = env.FINISHED_TASK ? JSON.parse(env.FINISHED_TASK) : undefined
const volume = dirname(data)
const staging = `${data}.staging`
const stagedFor = (cluster) => `${data}.staged-${cluster}`
/** Names the latest finished task that this volume has followed. */
const marker = `${data}.task`

const MAX_REMEMBERED_TASKS = 100
const MAX_API_ATTEMPTS = 15

// Process 1 has no default signal handlers.
process.on('SIGTERM', () => process.exit(143))

function fail(message) {
  console.error(`${node}: ${message}`)
  process.exit(1)
}

async function balsa(...args) {
  const child = spawn('balsa', args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')])
  return { output, code }
}

const read = (path) => (fs.existsSync(path) ? fs.readFileSync(path, 'utf8') : '')
const remove = (path) => fs.rmSync(path, { recursive: true, force: true })
const clusterOf = (directory) => /"clusterId":"(\w+)"/.exec(read(join(directory, 'identity')))?.[1]
/** A node that was waiting to join has files, but no identity. */
const hasData = () => fs.existsSync(join(data, 'identity'))
/** Changes whenever a node starts on this data. */
const startsHash = () =>
  createHash('sha256')
    .update(read(`${data}/starts`))
    .digest('hex')

function sync(path) {
  const file = fs.openSync(path, 'r')
  fs.fsyncSync(file)
  fs.closeSync(file)
}

function rename(from, to) {
  fs.renameSync(from, to)
  sync(volume)
}

/** Deletes what interrupted or replaced tasks have built. No node has ever run on it. */
function removeUncommitted(finished) {
  remove(staging)
  for (const name of fs.readdirSync(volume)) {
    // Only exact names, because an operator may have made a copy.
    const cluster = /[\da-f]{32}$/.exec(name)?.[0]
    if (cluster !== undefined && cluster !== finished?.cluster) remove(stagedFor(cluster))
  }
}

// ---- Before a node starts ----

/** The latest finished task, unless this volume has followed it. */
function taskToFollow() {
  return latestTask && read(marker) !== latestTask.cluster ? latestTask : undefined
}

function setAside() {
  if (!fs.existsSync(data)) return
  const aside = `${data}.before-${new Date().toISOString().replace(/[-:.]/g, '')}`
  rename(data, aside)
  console.log(`moved the old data to ${aside}`)
}

/** Waits for a leader, and returns whether it leads the task's cluster, whose revision is far above the old one's. */
async function newClusterRuns(task) {
  console.log(
    `this volume predates the task ${task.ids.at(-1)}. Its data stays in place until the new cluster runs, ` +
      `which starts on ${task.node}. If that volume is lost, restore or recover again.`,
  )
  for (let logged; ; await sleep(1000)) {
    const { output } = await balsa('status', '--json')
    const { leader, nodes } = output.startsWith('{') ? JSON.parse(output) : {}
    const revision = nodes?.find(({ id }) => id === leader)?.revision
    if (revision) return revision >= task.revision
    const reason = nodes?.map(({ health }) => health).join('; ') ?? output
    if (reason !== logged) console.log(`no leader has responded: ${(logged = reason)}`)
  }
}

async function start() {
  removeUncommitted(latestTask)
  const task = taskToFollow()
  if (task === undefined) return
  const staged = stagedFor(task.cluster)
  if (!fs.existsSync(staged)) {
    if (hasData() && clusterOf(data) !== task.cluster && (await newClusterRuns(task))) setAside()
  } else if (hasData() && startsHash() !== task.starts) {
    // After a rollback to a chart without this check.
    console.log(`ignoring ${staged}, because the node has run on its old data since the task finished`)
  } else {
    setAside()
    rename(staged, data)
    console.log(`starting the new cluster of the task ${task.ids.at(-1)}`)
  }
  fs.writeFileSync(marker, task.cluster, { flush: true })
  sync(volume)
}

// ---- Jobs ----

async function inspect() {
  if (!hasData()) return console.log(`${node} has no data to recover from`)
  const task = taskToFollow()
  const isOutdated = task !== undefined && clusterOf(data) !== task.cluster
  console.log(isOutdated ? `${node} has outdated data, from before the task ${task.ids.at(-1)}:` : `${node}:`)
  // Damage is a finding, and must not keep the other volumes from being inspected.
  console.log((await balsa('recover', '--data', data, '--force-new-cluster')).output)
}

/** Reads the ConfigMap, or patches it. Returns undefined if the patch was based on an outdated version. */
async function record(patch) {
  const account = env.ACCOUNT_DIRECTORY
  for (let attempt = 1; ; attempt++) {
    try {
      const call = request({
        host: env.KUBERNETES_SERVICE_HOST,
        port: env.KUBERNETES_SERVICE_PORT,
        path: env.RECORD_PATH,
        method: patch ? 'PATCH' : 'GET',
        ca: read(`${account}/ca.crt`),
        headers: {
          authorization: `Bearer ${read(`${account}/token`)}`,
          'content-type': 'application/merge-patch+json',
        },
        signal: AbortSignal.timeout(10_000),
      })
      const [response] = await once(call.end(JSON.stringify(patch)), 'response')
      const body = JSON.parse(await text(response))
      if (response.statusCode === 200) return body
      if (response.statusCode === 409) return undefined
      throw new Error(body.message)
    } catch (error) {
      if (attempt === MAX_API_ATTEMPTS)
        fail(`cannot use ${env.RECORD_PATH} in the Kubernetes API: ${error.message}`)
      await sleep(2000)
    }
  }
}

async function readRecord() {
  const { metadata, data } = await record()
  const finished = data.finished ? JSON.parse(data.finished) : { ids: [] }
  return { resourceVersion: metadata.resourceVersion, requested: data.requested, finished }
}

async function commit(result) {
  for (;;) {
    const { resourceVersion, requested, finished } = await readRecord()
    if (finished.cluster === result.cluster) return
    // If the task was only cleared, as after a timeout of Helm, the nodes are waiting for this job.
    if (requested && requested !== env.TASK_ID) {
      remove(stagedFor(result.cluster))
      fail(`the task ${requested} has replaced this one, which changed nothing`)
    }
    const ids = [...finished.ids, env.TASK_ID].slice(-MAX_REMEMBERED_TASKS)
    await record({ metadata: { resourceVersion }, data: { finished: JSON.stringify({ ...result, ids }) } })
  }
}

async function stageWith(...args) {
  const { output, code } = await balsa(...args, '--data', staging, '--json')
  if (code === 0) return output
  remove(staging)
  fail(`balsa ${args[0]} failed, and nothing was changed. ${output}`)
}

async function runTask(fillStaging) {
  // A job that starts late may have lost its permission to read the record.
  const { requested, finished } = env.REQUESTED_TASK === env.TASK_ID ? await readRecord() : {}
  if (requested !== env.TASK_ID) fail('this task is no longer requested, and changed nothing')
  if (finished.ids.includes(env.TASK_ID)) {
    if (finished.ids.at(-1) === env.TASK_ID && fs.existsSync(stagedFor(finished.cluster)))
      return console.log('This task has already finished. Clear maintenance.task to start the nodes.')
    fail(
      'this task has already finished, and repeating it would discard all later writes. Clear maintenance.task ' +
        'to start the nodes with their data, or set maintenance.id to a new value to repeat it',
    )
  }
  removeUncommitted(finished)
  await fillStaging()
  // This gives the cluster a random id, and frees it from the founders in BALSA_PEERS.
  const { revision } = JSON.parse(await stageWith('recover', '--force-new-cluster', '--yes'))
  const cluster = clusterOf(staging)
  rename(staging, stagedFor(cluster))
  await commit({ node, cluster, revision, starts: startsHash() })
  console.log(`The task has finished at revision ${revision}. Clear maintenance.task to start the nodes.`)
}

/** LevelDB never modifies a table, so those are linked, which takes no space. */
function copy(from, to) {
  fs.mkdirSync(to, { mode: 0o700 })
  for (const entry of fs.readdirSync(from, { withFileTypes: true })) {
    const [source, target] = [join(from, entry.name), join(to, entry.name)]
    if (entry.isDirectory()) copy(source, target)
    else if (!(entry.name.endsWith('.ldb') && link(source, target))) {
      fs.copyFileSync(source, target)
      sync(target)
    }
  }
  sync(to)
}

function link(source, target) {
  try {
    fs.linkSync(source, target)
    return true
  } catch {
    return false
  }
}

const STEPS = {
  start,
  stop() {},
  inspect,
  recover: () =>
    runTask(() =>
      hasData() ? copy(data, staging) : fail('there is no data to recover: choose another node'),
    ),
  restore: () =>
    runTask(async () => {
      const cluster = ['--node', node, '--members', node, '--cluster-name', env.RESTORED_NAME]
      console.log(await stageWith('restore', ...restoreArguments, ...cluster))
    }),
}

await STEPS[step]()
