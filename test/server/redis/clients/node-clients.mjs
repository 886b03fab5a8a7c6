/** The scenarios of clients.slow.test.ts for Node.js. They have no types, because `npm ci` does not install these libraries. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createRequire } from 'node:module'

const load = createRequire(
  new URL('../../../../node_modules/.cache/redis-clients/', import.meta.url)
)
const [servers, limit] = [20, 10]
const times = (count, make) => Promise.all(Array.from({ length: count }, (_, i) => make(i)))
const ignore = () => {}

/** Connects through Sentinel, first to the node `i`. */
function ioredis({ t, nodes, password }, i = 0) {
  const sentinels = nodes.map((_, next) => nodes[(i + next) % nodes.length])
  const client = new (load('ioredis').Redis)({
    name: 'anneal',
    sentinels,
    password,
    sentinelPassword: password
  })
  t.after(() => client.disconnect())
  return client.on('error', ignore)
}

function survivorUrl({ nodes, password }, i) {
  const { host, port } = nodes[1 + (i % 2)]
  return `redis://:${password}@${host}:${port}`
}

function nodeRedis(setup, i) {
  const client = load('redis').createClient({ url: survivorUrl(setup, i) })
  setup.t.after(() => client.destroy())
  return client.on('error', ignore).connect()
}

async function listen({ t }, app) {
  const server = app.set('env', 'test').listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  return async (path, cookie = '') => {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, {
      headers: { cookie }
    })
    const text = await response.text()
    if (response.status >= 500) throw new Error(text)
    return { status: response.status, text, cookie: response.headers.get('set-cookie') }
  }
}

function plainClient(client) {
  const counter = randomUUID()
  let acknowledged = 0
  return {
    async check() {
      const key = randomUUID()
      assert.deepEqual(await times(100, () => client.incr(key)), await times(100, (i) => i + 1))
      await client.multi().set(key, 'é').expire(key, 600).exec()
      assert.equal(await client.get(key), 'é')
      assert.ok((await client.ttl(key)) > 0)
    },
    async step() {
      const count = await client.incr(counter)
      assert.ok(count > acknowledged, 'an acknowledged increment is lost')
      acknowledged = count
    }
  }
}

/** Each of `attempts` is one server, and resolves with whether a user may pass. */
function limiter(attempts) {
  const exhausted = []
  const rush = async (user) => {
    const results = await Promise.allSettled(attempts.map((attempt) => attempt(user)))
    const passed = results.filter(({ value }) => value).length
    assert.ok(passed <= limit, `${passed} requests have passed`)
    for (const { reason } of results) if (reason) throw reason
    exhausted.push(user)
    return passed
  }
  return {
    async check() {
      assert.equal(await rush(randomUUID()), limit)
      for (const user of exhausted) assert.equal(await attempts[0](user), false)
    },
    // A request whose node dies may count without passing.
    step: () => rush(randomUUID())
  }
}

async function sessionServer(setup, i) {
  // This package exports nothing for `require`, so it is loaded by its file.
  const { RedisStore } = load('./node_modules/connect-redis/dist/connect-redis.js')
  const store = new RedisStore({ client: await nodeRedis(setup, i) })
  const app = load('express')()
    .use(
      load('express-session')({
        store,
        secret: 'test',
        resave: false,
        saveUninitialized: false,
        rolling: true,
        cookie: { maxAge: 600_000 }
      })
    )
    .get('/user', ({ session }, response) => response.send(session.user ?? 'guest'))
    .get('/logout', ({ session }, response, fail) =>
      session.destroy((error) => (error ? fail(error) : response.end()))
    )
    .get('/login', ({ session }, response, fail) => {
      session.user = 'alice'
      session.save((error) => (error ? fail(error) : response.end()))
    })
  return listen(setup, app)
}

export const scenarios = {
  ioredis: (setup) => plainClient(ioredis(setup)),

  async 'node-redis'({ t, nodes, password }) {
    const client = load('redis').createSentinel({
      name: 'anneal',
      sentinelRootNodes: [...nodes],
      nodeClientOptions: { password },
      sentinelClientOptions: { password }
    })
    t.after(() => client.destroy())
    return plainClient(await client.on('error', ignore).connect())
  },

  async 'connect-redis with express-session'(setup) {
    const [a, b] = await times(2, (i) => sessionServer(setup, i))
    const kept = await a('/login')
    const ended = []
    const step = async () => {
      const { cookie } = await a('/login')
      // Each visit refreshes the session, and races with the logout.
      await Promise.all([b('/user', cookie), a('/logout', cookie), b('/user', cookie)])
      ended.push(cookie)
    }
    const check = async () => {
      await times(50, step)
      assert.equal((await b('/user', kept.cookie)).text, 'alice')
      for (const cookie of ended)
        assert.equal((await b('/user', cookie)).text, 'guest', 'a logout was undone')
    }
    return { check, step }
  },

  '@keyv/redis'(setup) {
    const keyv = load('@keyv/redis').createKeyv(survivorUrl(setup, 0), {
      namespace: 'keyv',
      throwOnErrors: true
    })
    setup.t.after(() => keyv.disconnect())
    keyv.on('error', ignore)
    const written = []
    return {
      async check() {
        for (const key of written.splice(0)) assert.equal(await keyv.get(key), key)
        await keyv.clear()
        await keyv.setMany([
          { key: 'a', value: { n: 1 }, ttl: 600_000 },
          { key: 'b', value: 2 }
        ])
        assert.deepEqual(await keyv.getMany(['a', 'b', 'c']), [{ n: 1 }, 2, undefined])
        await keyv.deleteMany(['a', ...Array.from({ length: 20 }, (_, i) => `missing${i}`)])
        assert.deepEqual(await keyv.hasMany(['a', 'b']), [false, true])
        await keyv.clear()
        assert.equal(await keyv.get('b'), undefined)
      },
      async step() {
        const key = randomUUID()
        if (await keyv.set(key, key)) written.push(key)
      }
    }
  },

  async 'rate-limiter-flexible'(setup) {
    const { RateLimiterRedis } = load('rate-limiter-flexible')
    const server = (i) => {
      const points = new RateLimiterRedis({
        storeClient: ioredis(setup, i),
        points: limit,
        duration: 600
      })
      return (user) =>
        points.consume(user).then(
          () => true,
          (reason) => (reason instanceof Error ? Promise.reject(reason) : false)
        )
    }
    return limiter(await times(servers, server))
  },

  async 'rate-limit-redis'(setup) {
    const server = async (i) => {
      const client = await nodeRedis(setup, i)
      const store = new (load('rate-limit-redis').RedisStore)({
        sendCommand: (...words) => client.sendCommand(words)
      })
      const guard = load('express-rate-limit').rateLimit({
        store,
        limit,
        windowMs: 600_000,
        keyGenerator: ({ path }) => path
      })
      const get = await listen(
        setup,
        load('express')().use(guard, (_, response) => response.end())
      )
      return async (user) => (await get(`/${user}`)).status === 200
    }
    return limiter(await times(servers, server))
  },

  async redlock(setup) {
    const lockers = await times(
      6,
      (i) => new (load('redlock'))([ioredis(setup, i)], { retryCount: 0 })
    )
    const winners = async (name) =>
      (await Promise.allSettled(lockers.map((one) => one.lock(name, 600_000)))).flatMap(
        ({ value }) => value ?? []
      )
    let held = await lockers[0].lock('redlock', 600_000)
    return {
      async check() {
        await (await held.extend(600_000)).unlock()
        const locks = await winners('redlock')
        assert.equal(locks.length, 1)
        held = locks[0]
      },
      async step() {
        assert.equal((await winners('redlock')).length, 0)
        assert.ok((await winners(randomUUID())).length <= 1)
      }
    }
  }
}
