"""Libraries that people use with Redis, each doing its job: libraries.py NAME PORT...

Threads use the ports in turn, so that the nodes of a cluster must agree.
"""
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis

PORTS = [int(port) for port in sys.argv[2:]]
THREADS = 6


def port(n):
    return PORTS[n % len(PORTS)]


def url(n):
    return f"redis://127.0.0.1:{port(n)}"


def together(work):
    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(work, range(THREADS)))


def redis_py_lock():
    def work(n):
        client = redis.Redis(port=port(n))
        for _ in range(20):
            with client.lock("counter-lock", timeout=30, sleep=0.005) as lock:
                client.set("counter", int(client.get("counter") or 0) + 1)
                assert lock.extend(5)

    together(work)
    assert int(redis.Redis(port=port(0)).get("counter")) == 20 * THREADS


def python_redis_lock():
    import redis_lock

    # The lock and its list of signals are two keys, so on several nodes the name needs a hash tag.
    name = "{jobs}" if len(PORTS) > 1 else "jobs"

    def work(n):
        client = redis.Redis(port=port(n))
        for _ in range(10):
            # The lock does not expire, so only the signal of a release ends the wait.
            with redis_lock.Lock(client, name, signal_expire=60_000):
                client.set("jobs", int(client.get("jobs") or 0) + 1)

    together(work)
    assert int(redis.Redis(port=port(0)).get("jobs")) == 10 * THREADS
    mine, other = (redis_lock.Lock(redis.Redis(port=port(n)), name, expire=30) for n in range(2))
    assert mine.acquire() and not other.acquire(timeout=1)
    mine.extend(60)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(other.acquire)
        while redis.Redis(port=port(1)).info("clients")["blocked_clients"] == 0:
            time.sleep(0.01)
        mine.reset()
        assert waiting.result()
    assert mine.get_owner_id() == other.id
    other.release()


def flask_limiter():
    from flask import Flask
    from flask_limiter import Limiter

    for strategy in ["fixed-window", "sliding-window-counter", "moving-window"]:

        def work(n):
            app = Flask("app")
            limiter = Limiter(lambda: strategy, app=app, storage_uri=url(n), strategy=strategy)
            app.route("/")(limiter.limit("25 per day")(lambda: "hello"))
            return [app.test_client().get("/").status_code for _ in range(10)]

        codes = sum(together(work), [])
        assert (codes.count(200), codes.count(429)) == (25, 10 * THREADS - 25), (strategy, codes)


def dogpile_cache():
    from dogpile.cache import make_region

    created = []

    def create():
        created.append(1)
        time.sleep(0.3)
        return "expensive"

    def region(n):
        arguments = {"url": url(n), "distributed_lock": True, "thread_local_lock": False}
        return make_region().configure("dogpile.cache.redis", arguments=arguments)

    assert together(lambda n: region(n).get_or_create("report", create)) == ["expensive"] * THREADS
    assert len(created) == 1
    region(0).set_multi({"one": 1, "two": 2})
    assert region(1).get_multi(["one", "two"]) == [1, 2]


def django():
    from django import setup
    from django.conf import settings

    # Django writes to the first address, and reads from the others.
    default = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": [url(n) for n in range(3)]}
    # `set_many` is a transaction, so on several nodes its keys need one hash tag.
    settings.configure(SECRET_KEY="test", CACHES={"default": default, "tagged": {**default, "KEY_PREFIX": "{site}"}})
    setup()
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache, caches

    assert sum(together(lambda n: cache.add("visits", 0))) == 1
    assert sorted(together(lambda n: cache.incr("visits"))) == list(range(1, THREADS + 1))
    assert cache.touch("visits", 100) and cache.delete("visits") and cache.get("visits") is None
    caches["tagged"].set_many({"one": 1, "two": 2})
    assert caches["tagged"].get_many(["one", "two"]) == {"one": 1, "two": 2}
    session = SessionStore()
    session["user"] = "ada"
    session.create()
    key = session.session_key
    assert SessionStore(key)["user"] == "ada"
    session.flush()
    assert "user" not in SessionStore(key)


globals()[sys.argv[1]]()
