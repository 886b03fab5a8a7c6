/** Shrinks a failing input by removing ranges, from halves down to single bytes. */
export async function shrink(
  input: Buffer,
  fails: (candidate: Buffer) => Promise<boolean>
): Promise<Buffer> {
  let smallest = input
  let tries = 0
  for (let width = input.length >> 1; width >= 1; width >>= 1) {
    for (let at = 0; at < smallest.length && tries < triesMax; tries++) {
      const candidate = Buffer.concat([smallest.subarray(0, at), smallest.subarray(at + width)])
      if (await fails(candidate)) smallest = candidate
      else at += width
    }
  }
  return smallest
}

const triesMax = 5000
