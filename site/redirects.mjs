/** The former pages of docs/, which bookmarks and the messages of earlier releases still name, and their new places. */
export const REDIRECTS = {
  'archive-cloud.md': 'archive.md#cloud-accounts',
  'checking.md': 'chaos.md#checking-a-history',
  'clients.md': 'troubleshooting.md#who-is-using-the-store',
  'docker.md': 'chaos.md#containers',
  'follow.md': 'standby.md',
  'history.md': 'watches.md#history',
  'leases.md': 'leases-and-locks.md',
  'limits.md': 'quotas.md',
  'members.md': 'operations.md',
  'several-hosts.md': 'deploy.md',
  'slow.md': 'troubleshooting.md#slow-requests',
}
