"""RQ. Its keys have fixed prefixes, so it runs only on one node."""
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, get_current_job
from rq.command import send_stop_job_command
from rq.worker import Worker

from roles import PATIENCE, PORT, URL, become, eventually, play

queue = Queue(connection=Redis(port=PORT))


def flaky():
    if left := get_current_job().retries_left:
        raise RuntimeError(f"{left} more attempts")
    return "at last"


def doubled():
    return 2 * get_current_job().dependency.return_value()


def check():
    eventually(lambda: Worker.count(queue=queue), 2)
    product = queue.enqueue("operator.mul", 6, 7)
    dependent = queue.enqueue("with_rq.doubled", depends_on=product)
    later = queue.enqueue_in(timedelta(seconds=1), "operator.mul", 2, 3)
    retried = queue.enqueue("with_rq.flaky", retry=Retry(max=2))
    failing = queue.enqueue("operator.truediv", 1, 0)
    # This waits on the job's stream of results.
    assert product.latest_result(timeout=PATIENCE).return_value == 42
    for job, value in (dependent, 84), (later, 6), (retried, "at last"):
        eventually(lambda: job.return_value(refresh=True), value)
    eventually(queue.failed_job_registry.get_job_ids, [failing.id])
    assert "ZeroDivisionError" in failing.latest_result().exc_string
    # The worker gets this order by publish and subscribe.
    endless = queue.enqueue("time.sleep", 170)
    eventually(endless.get_status, "started")
    send_stop_job_command(queue.connection, endless.id)
    eventually(endless.get_status, "stopped")
    eventually(lambda: queue.finished_job_registry.count, 4)
    unserved = Queue("unserved", connection=queue.connection)
    unserved.enqueue_many([Queue.prepare_data("operator.neg", (n,)) for n in range(5)])
    assert (unserved.count, unserved.empty(), unserved.count) == (5, 5, 0)


def work():
    become("rq.cli", "worker", "--url", URL, "--with-scheduler")


if __name__ == "__main__":
    play(check, work, lambda number: queue.enqueue("roles.note_done", number))
