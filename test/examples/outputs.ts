/** What each example prints. */
export const outputs: Readonly<Record<string, RegExp>> = {
  leader: /^begins, ends, begins, ends, begins, ends\n$/,
  basics: /^Ada\nada\/2030-01-31\/order-7 12\n\[ 'green', 'hot' \]\nwriting .* token \d+\n$/,
  booking: /^booked,booked,booked,sold out\n$/,
  sessions: /login: .*ada.*dark.*\n.*refreshes: null\n$/,
  'unique-name': /^1 of 20 users got the name\n$/,
  'sign-up': /^1 of 20 sign-ups got the address\nit belongs to Ada\n$/,
  transfer: /^the balances: 70, 30\nthe total: 100\n$/,
  'rate-limit': /^10 of 30 requests were allowed\n$/,
  shop: /^the cart has 2 tea\nafter a logout .*: null\n$/,
  'last-orders': /^the last three orders: jam, bread, tea\n$/,
  attachments:
    /^c.png 50000 image\/png, b.png 50000 image\/png\na.png 50000 image\/png\n3 files of ada were deleted\nadam still has 1\n$/,
  'feature-flags': /^(new-checkout is off\n)+new-checkout is on\n$/,
  'drop-tenant': /^the tenant has 50 keys\nafter the drop it has 0\n$/
}
