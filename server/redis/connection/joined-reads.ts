/**
 * Joins the reads of one connection that have keys in common, such as many MGETs that each name the same key of settings. They then
 * share one snapshot. Run side by side, a later one could return an older value than an earlier one.
 */

interface JoinableJob<Queue> {
  readonly queues: readonly Queue[]
  /** The most keys of a snapshot that the job may share. It is 0 for a job that must run by itself. */
  readonly sharedKeysMax: number
  readonly protocol: number
  readonly bytes: number
}

interface JoinedReads<Job, Queue> {
  /** In an order that keeps that of each queue. */
  readonly jobs: readonly Job[]
  readonly queues: readonly Queue[]
  readonly bytes: number
}

/** Returns `first`, which is the first job of all its queues, and the reads that wait only for it and for each other. */
export function joinReads<
  Job extends JoinableJob<Queue>,
  Queue extends { readonly jobs: readonly Job[] }
>(
  first: Job & JoinableJob<Queue>,
  limits: { readonly jobsMax: number; readonly bytesMax: number }
): JoinedReads<Job, Queue> {
  const jobs: Job[] = [first]
  let { bytes } = first
  /** How many jobs of each queue have joined. */
  const joined = new Map<Queue, number>(first.queues.map((queue) => [queue, 1]))
  const nextIn = (queue: Queue) => queue.jobs[joined.get(queue) ?? 0]
  const mayJoin = (job: Job) => {
    const keys = joined.size + job.queues.filter((queue) => !joined.has(queue)).length
    return (
      keys <= Math.min(first.sharedKeysMax, job.sharedKeysMax) &&
      jobs.length < limits.jobsMax &&
      bytes + job.bytes <= limits.bytesMax &&
      job.protocol === first.protocol &&
      job.queues.every((queue) => nextIn(queue) === job)
    )
  }
  for (const queue of joined.keys()) {
    for (let job = nextIn(queue); job !== undefined && mayJoin(job); job = nextIn(queue)) {
      jobs.push(job)
      bytes += job.bytes
      for (const own of job.queues) joined.set(own, (joined.get(own) ?? 0) + 1)
    }
  }
  return { jobs, queues: [...joined.keys()], bytes }
}
