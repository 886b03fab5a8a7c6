/** Formats a Markdown table, and escapes the bars in its cells. */
export function markdownTable(
  head: readonly string[],
  rows: readonly (readonly string[])[]
): string {
  return [head, head.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n')
}
