/** The former pages of docs/, which bookmarks and the messages of earlier releases still name, and their new places. */
export const REDIRECTS = {
  'archive-cloud.md': 'archive-storage.md#cloud-accounts',
  'checking.md': 'chaos.md#checking-a-history',
  'clients.md': 'operations.md#who-is-using-the-store',
  'data-model.md': 'guarantees.md#data-model',
  'embedding.md': 'client-reference.md#embedding-a-node',
  'follow.md': 'standby.md',
  'kubernetes-recovery.md': 'kubernetes.md#recovery',
  'leases.md': 'leases-and-locks.md#leases',
  'older-releases.md': 'upgrade.md#data-from-before-070',
  'releases.md': 'install.md#a-releases-files',
  'self-repair.md': 'members.md#self-repair',
  'several-hosts.md': 'deploy.md',
  'slow.md': 'operations.md#slow-requests',
  'troubleshooting.md': 'operations.md#troubleshooting',
}
