/** An invalid command-line argument. */
export class UsageError extends Error {}

/** Runs a command. On invalid arguments, prints the usage and exits with 2. */
export async function runCommand(main: () => Promise<number>, usage: string): Promise<void> {
  try {
    process.exitCode = await main()
  } catch (thrown) {
    const isUsage =
      thrown instanceof UsageError ||
      (thrown instanceof TypeError &&
        'code' in thrown &&
        String(thrown.code).startsWith('ERR_PARSE'))
    console.error(isUsage ? `${thrown.message}\n\n${usage}` : thrown)
    process.exitCode = isUsage ? 2 : 1
  }
}

/** Parses the value of the option `--name`. */
export function wholeNumber(name: string, text: string): number {
  const number = Number(text)
  if (/^\d+$/.test(text) && Number.isSafeInteger(number)) return number
  throw new UsageError(`--${name} is "${text}", and must be a whole number`)
}
