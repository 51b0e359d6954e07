"""arq. Its keys have fixed prefixes, so it runs only on one node."""
import asyncio

from arq import Retry, create_pool, run_worker
from arq.connections import RedisSettings

from roles import PATIENCE, PORT, note_done, play

SETTINGS = RedisSettings(host="127.0.0.1", port=PORT, conn_timeout=PATIENCE)


async def plain(_, number):
    note_done(number)


async def multiply(_, a, b):
    return a * b


async def flaky(context):
    if context["job_try"] < 3:
        raise Retry(defer=0.1)
    return context["job_try"]


async def endless(_):
    await asyncio.Event().wait()


async def check():
    async def result(*arguments, **options):
        return await (await pool.enqueue_job(*arguments, **options)).result(PATIENCE)

    assert await result("multiply", 6, 7, _job_id="once") == 42
    assert await pool.enqueue_job("multiply", 1, 1, _job_id="once") is None
    assert await result("multiply", 2, 3, _defer_by=1) == 6
    assert await result("flaky") == 3
    assert await asyncio.gather(*(result("multiply", n, n) for n in range(30))) == [n * n for n in range(30)]
    [failure] = await asyncio.gather(result("multiply", None, None), return_exceptions=True)
    assert isinstance(failure, TypeError), failure
    assert await (await pool.enqueue_job("endless")).abort(timeout=PATIENCE)
    assert await pool.queued_jobs() == []
    assert len(await pool.all_job_results()) == 35


def work():
    functions = [plain, multiply, flaky, endless]
    run_worker({"functions": functions, "redis_settings": SETTINGS, "allow_abort_jobs": True, "poll_delay": 0.1})


loop = asyncio.new_event_loop()
asyncio.set_event_loop(loop)
wait = loop.run_until_complete
pool = wait(create_pool(SETTINGS))
play(lambda: wait(check()), work, lambda number: wait(pool.enqueue_job("plain", number)))
