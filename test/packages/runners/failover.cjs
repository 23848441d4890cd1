/** What each runner does with fake timers on: writes, kills the leader, and reads the data back. */
module.exports = async function failover(cluster) {
  const client = cluster.client({ timeoutMs: 30_000 })
  await client.put('city', 'London')
  const leader = await cluster.leader()
  await leader.kill()
  const entry = await client.get('city')
  await leader.restart()
  return entry.text()
}
