/** How a workload chooses its keys. */
export type KeyDistribution = 'uniform' | 'zipfian'

/** YCSB's constant. With 100,000 keys, the first one gets a twelfth of all operations. */
export const ZIPF_EXPONENT = 0.99

/** Returns a function that picks integers in [0, count) uniformly. `random` must return values in [0, 1). */
export function uniform(count: number, random: () => number): () => number {
  return () => Math.floor(random() * count)
}

/**
 * Returns a function that picks integers in [0, count) by Zipf's law: the probability of the k-th is proportional to
 * 1/k^`exponent`. A table of cumulative sums makes it exact, at the cost of a binary search.
 */
export function zipfian(count: number, random: () => number, exponent = ZIPF_EXPONENT): () => number {
  const sums = new Float64Array(count)
  let sum = 0
  for (let i = 0; i < count; i++) {
    sum += 1 / (i + 1) ** exponent
    sums[i] = sum
  }
  return () => {
    const target = random() * sum
    let low = 0
    let high = count - 1
    while (low < high) {
      const middle = (low + high) >> 1
      if (sums[middle]! > target) high = middle
      else low = middle + 1
    }
    return low
  }
}

/** Returns the key chooser for a distribution. */
export function chooserOf(distribution: KeyDistribution, count: number, random = Math.random): () => number {
  return distribution === 'uniform' ? uniform(count, random) : zipfian(count, random)
}
