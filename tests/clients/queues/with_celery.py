"""Celery, with the server as its broker and its result backend."""
import os

from celery import Celery, chain, chord

from roles import PATIENCE, TAG, URL, become, eventually, note_done, play

app = Celery("with_celery", broker=URL, backend=URL)
app.conf.task_acks_late = True
if TAG:
    app.conf.broker_transport_options = {"global_keyprefix": TAG, "visibility_timeout": 20}
    app.conf.result_backend_transport_options = {"global_keyprefix": TAG}


@app.task(name="plain", ignore_result=True)
def plain(number):
    note_done(number)


@app.task(name="multiply")
def multiply(a, b):
    return a * b


@app.task(name="collect")
def collect(results):
    return results


@app.task(name="flaky", bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return task.request.retries


def check():
    # Workers get this by publish and subscribe.
    eventually(lambda: len(app.control.ping(timeout=2, limit=2)), 2)
    assert multiply.delay(6, 7).get(PATIENCE) == 42
    assert multiply.apply_async((2, 3), countdown=1, priority=6).get(PATIENCE) == 6
    assert flaky.delay().get(PATIENCE) == 2
    assert isinstance(multiply.delay(None, None).get(PATIENCE, propagate=False), TypeError)
    assert chain(multiply.s(2, 3), multiply.s(4), multiply.s(5))().get(PATIENCE) == 120
    assert chord(multiply.s(n, n) for n in range(30))(collect.s()).get(PATIENCE) == [n * n for n in range(30)]


def work():
    become("celery", "-A", "with_celery", "worker", "--concurrency", "2", "--hostname", f"worker-{os.getpid()}")


if __name__ == "__main__":
    play(check, work, plain.delay)
