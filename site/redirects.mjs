/** The former pages of docs/, which bookmarks and the messages of earlier releases still name, and their new places. */
export const REDIRECTS = {
  'archive-cloud.md': 'archive-storage.md#cloud-accounts',
  'checking.md': 'chaos.md#checking-a-history',
  'clients.md': 'troubleshooting.md#who-is-using-the-store',
  'follow.md': 'standby.md',
  'several-hosts.md': 'deploy.md',
  'slow.md': 'troubleshooting.md#slow-requests',
}
