import type { BalsaClient, JobInfo } from '../../src/index.ts'

export async function jobsUnder(client: BalsaClient, prefix: string): Promise<JobInfo[]> {
  const jobs: JobInfo[] = []
  for await (const job of client.jobs(prefix)) jobs.push(job)
  return jobs
}
