// The chart's hooks, which run in the node's image: node -e SCRIPT TASK PLAN. PLAN is JSON, from _jobs.tpl.
/* oxlint-disable no-console, typescript/no-unsafe-argument, typescript/no-unsafe-assignment,
   typescript/no-unsafe-call, typescript/no-unsafe-member-access, typescript/no-unsafe-return
   -- Plain JavaScript that parses untyped JSON. */
import { spawnSync } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const [task, planJson] = process.argv.slice(-2)
const plan = JSON.parse(planJson)

/** Below Helm's default timeout, so that a hook does not change the cluster after Helm has given up. */
const DEADLINE = Date.now() + 270_000

/** Runs the CLI, which takes its endpoints and credentials from the environment. */
function balsa(...args) {
  const { status, stdout, stderr, error } = spawnSync('balsa', ['--json', ...args], { encoding: 'utf8' })
  if (status === 0) return JSON.parse(stdout)
  const output = error?.message ?? (stderr + stdout).trim()
  const code = /"code":"(\w+)"/.exec(output)?.[1]
  throw Object.assign(new Error(`balsa ${args[0]}: ${output}`), { code })
}

async function retry(action) {
  for (;;) {
    try {
      return action()
    } catch (error) {
      console.error(error.message)
      if (Date.now() > DEADLINE) process.exit(1)
      await sleep(2000)
    }
  }
}

function members() {
  const all = balsa('members')
  if (!all.some(({ leader }) => leader)) throw new Error('the cluster has no leader')
  return all
}

/** Members that are not this release's pods are left alone. */
function isDeparting({ id }) {
  const [, set, ordinal] = /^(.*)-(\d+)$/.exec(id) ?? []
  return Object.hasOwn(plan.sizes, set) && Number(ordinal) >= plan.sizes[set]
}

/** Removes one member at a time, and a voter only while all voters that stay are connected. */
function removeDeparting() {
  for (;;) {
    const all = members()
    // Disconnected members go first, or they could block a majority. The leader goes last, so that it moves only once.
    const [next] = all.filter(isDeparting).sort((a, b) => a.connected - b.connected || a.leader - b.leader)
    if (next === undefined) return
    const staying = Array.from({ length: plan.sizes[plan.name] }, (_, ordinal) => `${plan.name}-${ordinal}`)
    const missing = staying.filter((id) => !all.some((it) => it.id === id && it.voter && it.connected))
    if (next.voter && missing.length > 0)
      throw new Error(`cannot remove ${next.id} until these are connected voters: ${missing.join(', ')}`)
    balsa('members', 'remove', next.id)
    console.log(`removed ${next.id}`)
  }
}

async function hasDepartingPods() {
  const hosts = Object.entries(plan.sizes).map(([set, size]) => `${set}-${size}.${set}-peers`)
  const results = await Promise.allSettled(hosts.map((host) => lookup(host)))
  return results.some(({ status }) => status === 'fulfilled')
}

function requiresLogin() {
  try {
    return balsa('auth', 'status').enabled
  } catch (error) {
    if (error.code === 'UNAUTHENTICATED') return true
    throw error
  }
}

function enableAccessControl() {
  const { enabled, users } = balsa('user')
  if (enabled) return
  const verb = users.some(({ name }) => name === 'root') ? 'password' : 'add'
  balsa('user', verb, '--', 'root', process.env.ROOT_PASSWORD)
  balsa('auth', 'enable')
  console.log('access control is on')
}

/** The chart owns the issuer of this name, and all its bindings. */
const ISSUER = 'helm'

function bindingFlags({ role, claims }) {
  return [
    `--role=${role}`,
    ...claims.map(({ name, value, isPrefix }) => `--claim${isPrefix ? '-prefix' : ''}=${name}=${value}`),
  ]
}

function configureIssuer() {
  const { roles, issuers = [] } = balsa('user')
  const existing = issuers.find(({ name }) => name === ISSUER)
  if (plan.issuer === undefined) return existing && balsa('issuer', 'rm', ISSUER)
  // Each Kubernetes cluster has its own URL, which this pod's token names.
  const token = readFileSync('/var/run/secrets/kubernetes.io/serviceaccount/token', 'utf8')
  const { iss } = JSON.parse(Buffer.from(token.split('.')[1], 'base64url').toString())
  // After a restore, the issuer may be that of another Kubernetes cluster.
  const isForeign = existing !== undefined && existing.url !== iss
  if (isForeign) balsa('issuer', 'rm', ISSUER)
  balsa('issuer', 'add', ISSUER, `--url=${iss}`, `--audience=${plan.issuer.audience}`, '--kubernetes')
  for (const role of new Set(plan.issuer.accounts.map(({ role }) => role)))
    if (role !== 'root' && !roles.some(({ name }) => name === role)) balsa('role', 'add', '--', role)
  const wanted = plan.issuer.accounts.map(({ namespace, name = '', role }) =>
    bindingFlags({
      role,
      claims: [{ name: 'sub', value: `system:serviceaccount:${namespace}:${name}`, isPrefix: name === '' }],
    }),
  )
  // New bindings come first, so that an account whose binding is replaced never loses access.
  for (const flags of wanted) balsa('issuer', 'bind', ISSUER, ...flags)
  for (const flags of isForeign ? [] : (existing?.bindings.map(bindingFlags) ?? []))
    if (!wanted.some((each) => each.join() === flags.join())) balsa('issuer', 'unbind', ISSUER, ...flags)
}

const TASKS = {
  wait: () => retry(members),

  // A rollback that removes no pods must also work while the cluster is down.
  async shrink() {
    if (plan.isShrinking || (await hasDepartingPods())) await retry(removeDeparting)
  },

  async configure() {
    await retry(members)
    if (plan.auth) await retry(enableAccessControl)
    else if (await retry(requiresLogin)) {
      console.error(
        'access control is on, so nodes cannot repair themselves without the root password: ' +
          'set auth.enabled and auth.existingSecret, or run `balsa auth disable`',
      )
      process.exit(1)
    }
    // This fails until all nodes support issuers.
    if (plan.auth) await retry(configureIssuer)
    // A removed node rejoins if it restarts before its pod is deleted.
    await retry(removeDeparting)
    const { target, keep, lag, encryptTo = [], unencrypted } = plan.archive
    const flags = ['--keep', keep, '--archive-lag', lag, ...encryptTo.flatMap((key) => ['--encrypt-to', key])]
    if (unencrypted) flags.push('--no-encryption')
    // This fails until the rollout has given the leader access to the target, and all nodes support encryption.
    if (target && encryptTo.length === 0 && !unencrypted)
      console.log('if the target already holds an archive, set archive.encryptTo or archive.unencrypted')
    if (target) await retry(() => balsa('archive', 'start', target, ...flags))
  },

  async test() {
    const key = `helm-test/${process.env.HOSTNAME}`
    balsa('put', key, 'ok')
    if (balsa('get', key).entries[0].value !== 'ok')
      throw new Error(`${key} does not have the value that was written`)
    balsa('delete', key)
    const voters = members().filter(({ voter }) => voter)
    const connected = voters.filter(({ connected }) => connected).length
    const summary = `${connected} of ${voters.length} voters are connected`
    if (connected !== voters.length || connected !== plan.sizes[plan.name])
      throw new Error(`${summary}, but replicas is ${plan.sizes[plan.name]}`)
    console.log(`Wrote, read and deleted a key; ${summary}.`)
  },
}

await TASKS[task]()
