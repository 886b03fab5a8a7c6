"""Uses redis-py through Sentinel, Django, or django-redis. clients.slow.test.ts describes the protocol on standard input and output."""
import sys
from concurrent.futures import ThreadPoolExecutor

import redis

name, password, *addresses = sys.argv[1:]


class RedisPy:
    def __init__(self):
        nodes = [(host, int(port)) for host, port in (address.split(":") for address in addresses)]
        options = {"password": password, "socket_timeout": 60}
        self.client = redis.Sentinel(nodes, sentinel_kwargs=options).master_for("anneal", db=1, **options)
        self.lock = self.client.lock("lock", timeout=600)
        assert self.lock.acquire(blocking=False)

    def check(self):
        client = self.client
        assert self.lock.owned() and self.lock.extend(10) and self.lock.reacquire()
        self.lock.release()
        assert self.lock.acquire(blocking=False)
        assert client.pipeline().set("a", b"\xff").set("n", 1).incr("n").get("a").execute() == [True, True, 2, b"\xff"]
        assert sorted(client.scan_iter(count=1)) == [b"a", b"lock", b"n"]

        def double(pipe):
            value = int(pipe.get("n"))
            pipe.multi()
            pipe.set("n", 2 * value)

        client.transaction(double, "n")
        assert client.get("n") == b"4"

    def step(self):
        assert not self.client.lock("lock", timeout=600).acquire(blocking=False), "two clients hold the lock"


class Django:
    def __init__(self):
        from django.conf import settings

        backend = {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": [f"redis://:{password}@{address}/2" for address in addresses[1:]],
            "OPTIONS": {"socket_timeout": 60},
        }
        settings.configure(SECRET_KEY="test", CACHES={"default": backend})
        from django.contrib.sessions.backends.cache import SessionStore
        from django.core.cache import cache

        self.cache, self.Session = cache, SessionStore
        cache.set("old", 1)
        cache.clear()
        assert cache.get("old") is None
        self.kept = self.log_in()
        self.ended = []

    def log_in(self):
        session = self.Session()
        session["user"] = "alice"
        session.save()
        return session.session_key

    def check(self):
        cache = self.cache
        cache.set_many({"a": 1, "b": {"x": [2]}}, timeout=600)
        assert cache.incr("a", 2) == 3 and not cache.add("a", 0) and cache.touch("a", None)
        assert cache.get_many(["a", "b", "c"]) == {"a": 3, "b": {"x": [2]}}
        cache.delete_many(["a", "b"])
        assert not cache.has_key("a")
        self.refill()
        assert self.Session(self.kept)["user"] == "alice"
        assert not any(self.Session().exists(key) for key in self.ended), "a logout was undone"

    def refill(self) -> None:
        """Workers fill the same keys at once. None of them fails, and none reads the values of two workers."""
        keys = [f"price:{number}" for number in range(12)]

        def work(worker: int) -> None:
            self.cache.set_many(dict.fromkeys(keys, worker), timeout=600)
            found = self.cache.get_many(keys)
            assert len(found) == len(keys) and len(set(found.values())) == 1, found

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(work, range(16)))

    def step(self):
        key = self.log_in()
        self.Session(key).flush()
        self.ended.append(key)


class DjangoRedis:
    def __init__(self) -> None:
        from django.conf import settings

        backend = {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://:{password}@{addresses[1]}/9",
            "OPTIONS": {"SOCKET_TIMEOUT": 60},
        }
        settings.configure(CACHES={"default": backend})
        from django.core.cache import cache

        self.cache = cache
        cache.set("kept", 1, timeout=600)

    def check(self) -> None:
        cache = self.cache
        pages = [f"page:{number}" for number in range(100)]
        for at in range(0, len(pages), 10):
            cache.set_many(dict.fromkeys(pages[at : at + 10], "old"), timeout=600)
        assert len(cache.get_many(pages)) == 100
        # It sends one MULTI with a DEL for each key.
        assert cache.delete_pattern("page:*") == 100
        assert cache.get_many([*pages, "kept"]) == {"kept": 1}

    def step(self) -> None:
        assert self.cache.get("kept") == 1


scenario = {"redis-py": RedisPy, "django": Django, "django-redis": DjangoRedis}[name]()
for line in sys.stdin:
    try:
        getattr(scenario, line.strip())()
        print("ok", flush=True)
    except redis.RedisError as error:
        print(repr(error), flush=True)
