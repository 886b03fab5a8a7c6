/** The roles of tokens. Each includes the ones before it. */
export const roles = ['read', 'write', 'admin'] as const

export type Role = (typeof roles)[number]
