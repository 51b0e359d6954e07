"""dramatiq, with the server as its broker and its result backend."""
import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.middleware import CurrentMessage
from dramatiq.results import ResultFailure, Results
from dramatiq.results.backends import RedisBackend

from roles import PATIENCE, TAG, URL, become, eventually, note_done, play

NAMESPACE = TAG or "dramatiq"


def new_broker():
    # By default, it takes minutes until the messages of a dead worker return to their queue.
    return RedisBroker(url=URL, namespace=NAMESPACE, heartbeat_timeout=5000, maintenance_chance=100_000)


broker = new_broker()
broker.add_middleware(Results(backend=RedisBackend(url=URL)))
broker.add_middleware(CurrentMessage())
dramatiq.set_broker(broker)


@dramatiq.actor
def plain(number):
    note_done(number)


@dramatiq.actor(store_results=True, max_retries=0)
def multiply(a, b):
    return a * b


@dramatiq.actor(store_results=True, min_backoff=100, max_backoff=200)
def flaky():
    retries = CurrentMessage.get_current_message().options.get("retries", 0)
    if retries < 2:
        raise RuntimeError("not yet")
    return retries


def result(sent):
    return sent.get_result(block=True, timeout=PATIENCE * 1000)


def abandon_a_message():
    """A consumer takes a message and is not heard of again. The script that returns the message calls KEYS."""
    gone = new_broker()
    gone.enqueue(multiply.message(3, 3).copy(queue_name="abandoned"))
    assert next(gone.consume("abandoned")).args == (3, 3)
    heir = broker.consume("abandoned", timeout=10)
    eventually(lambda: getattr(next(heir), "args", None), (3, 3))


def check():
    assert result(multiply.send(6, 7)) == 42
    assert result(multiply.send_with_options(args=(2, 3), delay=500)) == 6
    assert result(flaky.send()) == 2
    assert result((multiply.message(2, 3) | multiply.message(4) | multiply.message(5)).run()) == 120
    squares = dramatiq.group(multiply.message(n, n) for n in range(30)).run()
    assert list(squares.get_results(block=True, timeout=PATIENCE * 1000)) == [n * n for n in range(30)]
    try:
        raise AssertionError(result(multiply.send(None, None)))
    except ResultFailure as failure:
        assert failure.orig_exc_type == "TypeError"
    broker.join("default", timeout=PATIENCE * 1000)
    assert broker.client.zcard(f"{NAMESPACE}:default.XQ") == 1
    abandon_a_message()


def work():
    become("dramatiq", "with_dramatiq", "--processes", "1", "--threads", "4")


if __name__ == "__main__":
    play(check, work, plain.send)
