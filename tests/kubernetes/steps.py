"""What an operator does with examples/kubernetes, by the commands of docs/server/kubernetes.md, while a client reads and writes."""

import base64
import contextlib
import json
import pathlib
import random
import socket
import ssl
import sys
import threading
import time
import urllib.request

from control_plane import NAMESPACE, ControlPlane, fetch, run, until
from kubelet import Kubelet, background

MANIFEST, PASSWORD = "examples/kubernetes/esker.yaml", "a-password"
work, esker = pathlib.Path(sys.argv[1]), sys.argv[2]
(work / "logs").mkdir()
api = ControlPlane(work)
kubectl = api.kubectl
kubectl("create", "namespace", NAMESPACE)
kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted", "pod-security.kubernetes.io/warn=restricted")
kubelet = Kubelet(api, esker)
# The acknowledged writes, and the TLS settings of clients once all nodes have certificates.
written, tls = {}, None


def redis(pod, *commands):
    """Sends commands to a pod, and returns the answers."""
    with socket.create_connection((pod.address, 6379), 30) as plain:
        stream = (tls.wrap_socket(plain, server_hostname="esker-client") if tls else plain).makefile("rwb")
        stream.write("".join(f"{command}\r\n" for command in [f"AUTH {PASSWORD}", *commands]).encode())
        stream.flush()
        def answer():
            line = stream.readline()
            if not line:
                raise ConnectionError("closed")
            return (stream.readline() if line.startswith(b"$") and line != b"$-1\r\n" else line).decode().strip()
        return [answer() for _ in range(len(commands) + 1)][1:]


def status(pod):
    login = {"Authorization": "Basic " + base64.b64encode(f"default:{PASSWORD}".encode()).decode()}
    request = urllib.request.Request(f"{'https' if tls else 'http'}://{pod.address}:8379/status", headers=login)
    return json.load(fetch(request, ssl._create_unverified_context()))


@contextlib.contextmanager
def no_request_fails():
    """Writes and reads through the endpoints of the clients' service meanwhile."""
    done, failures, before, choose = threading.Event(), [], len(written), random.Random(1).choice
    def client():
        while not done.wait(0.1):
            pod, key = choose(kubelet.endpoints()), f"key{len(written)}"
            answers = redis(pod, f"SET {key} {pod.id}", f"GET {key}")
            assert answers == ["+OK", pod.id], f"{pod.name} answers {answers} at {time.strftime('%T')}"
            written[key] = pod.id
    thread = background(client, failures)
    yield
    done.set()
    thread.join()
    assert not failures and len(written) > before, failures


def scale(replicas):
    kubectl("scale", "statefulset", "esker", f"--replicas={replicas}")


def running():
    return sorted(name for name, pod in list(kubelet.pods.items()) if not pod.is_gone and "recall" not in name)


def settle(replicas):
    """Waits until just these pods run and are the members of a whole cluster. Then reads everything that was written."""
    names = [f"esker-{pod}" for pod in range(replicas)]
    def is_settled():
        assert running() == names == sorted(pod.name for pod in kubelet.endpoints()), running()
        for seen in map(status, kubelet.endpoints()):
            assert sorted(member["peer"].split(".")[0] for member in seen["node"]["members"]) == names, seen["node"]["members"]
            assert seen["safe_to_stop"]["safe"], seen["safe_to_stop"]
        return True
    until(f"{replicas} nodes are left", lambda: kubelet.errors or is_settled())
    assert not kubelet.errors and not kubelet.failed_hooks, (kubelet.errors, kubelet.failed_hooks)
    assert kubectl("get", "statefulset", "esker", "--output=jsonpath={.spec.replicas}") == str(replicas)
    keys = dict(written)
    assert redis(kubelet.pods[names[-1]], *(f"GET {key}" for key in keys)) == list(keys.values())


def roll_out():
    kubectl("rollout", "status", "statefulset", "esker", "--timeout=10m")


def recalls():
    return sum(log.read_text().count("has no pod") for log in work.glob("logs/esker-recall*"))


def start():
    kubectl("create", "secret", "generic", "esker", f"--from-literal=password={PASSWORD}")
    kubectl("apply", "-f", MANIFEST, "-f", "examples/kubernetes/autoscaler.yaml")
    scale(3)
    settle(3)
    with no_request_fails():
        until("keys are written", lambda: len(written) > 50, 60)
    warnings = status(kubelet.pods["esker-0"])["warnings"]
    assert not any("variable" in warning for warning in warnings), warnings


def only_the_pods_of_esker_have_rights():
    def may(account, verb, subresource):
        action = {"namespace": NAMESPACE, "group": "apps", "resource": "statefulsets", "name": "esker", "verb": verb, "subresource": subresource}
        spec = {"user": f"system:serviceaccount:{account}", "groups": ["system:serviceaccounts"], "resourceAttributes": action}
        return api.ask("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})["status"]["allowed"]
    assert may("shop:esker", "get", "scale") and may("shop:esker-recall", "update", "scale")
    assert not may("shop:esker", "update", "scale") and not may("shop:esker-recall", "update", "")
    assert not may("shop:default", "get", "scale") and not may("other:esker", "get", "scale")


def scaling_down_drains():
    before = recalls()
    with no_request_fails():
        scale(5)
        settle(5)
        # With more nodes than copies, nodes forward requests, also to one that has a new address.
        kubectl("delete", "pod", "esker-1")
        settle(5)
        scale(3)
        settle(3)
    assert recalls() == before


def a_rollout_waits_for_a_pod_that_is_down():
    kubelet.broken.add("esker-0")
    until("esker-0 is down", lambda: not kubelet.pods["esker-0"].is_ready)
    first = kubelet.pods["esker-2"]
    with no_request_fails():
        kubectl("rollout", "restart", "statefulset", "esker")
        until("the controller deletes esker-2", lambda: first.grace)
        time.sleep(20)
        assert first.process.poll() is None, "esker-2 has stopped while esker-0 is down"
        # It returns at a new address.
        kubectl("delete", "pod", "esker-0")
        kubelet.broken.clear()
        roll_out()
        settle(3)
    assert first.is_gone


def tls_begins_without_a_pause():
    global tls
    with no_request_fails():
        run(esker, "certificates", work / "tls", f"*.esker.{NAMESPACE}.svc,esker-client,esker-client.{NAMESPACE}.svc")
        kubectl("create", "secret", "generic", "esker-tls", f"--from-file={work}/tls/any.esker.{NAMESPACE}.svc")
        kubectl("patch", "statefulset", "esker", "--patch-file=examples/kubernetes/tls.yaml")
        roll_out()
        tls = ssl.create_default_context(cafile=work / "tls/ca.pem")
        kubectl("set", "env", "statefulset", "esker", "ESKER_TLS_OPTIONAL-")
        roll_out()
        settle(3)
    with socket.create_connection((kubelet.pods["esker-0"].address, 6379), 30) as plain:
        plain.sendall(f"AUTH {PASSWORD}\r\n".encode())
        assert b"+OK" not in plain.recv(100)
    template = lambda: kubectl("get", "statefulset", "esker", "--output=jsonpath={.spec.template}")
    before = template()
    kubectl("apply", "-f", MANIFEST)
    assert template() == before


def a_cluster_comes_back_smaller_from_zero():
    scale(5)
    settle(5)
    scale(0)
    until("all pods are gone", lambda: not running(), 60)
    scale(3)
    until("the other pods are recalled", lambda: len(running()) == 5)
    settle(3)


def a_pod_is_scaled_away_while_it_is_down():
    scale(4)
    settle(4)
    kubelet.broken.add("esker-3")
    lost = kubelet.pods["esker-3"]
    until("esker-3 is down", lambda: not lost.is_ready)
    with no_request_fails():
        scale(3)
        until("esker-3 is gone", lambda: lost.is_gone)
        kubelet.broken.clear()
        settle(3)


def pods_go_before_they_have_joined():
    with no_request_fails():
        scale(5)
        until("a node begins to join", lambda: len(status(kubelet.pods["esker-0"])["node"]["members"]) > 3)
        scale(3)
        settle(3)


def a_volume_is_lost():
    with no_request_fails():
        kubectl("delete", "persistentvolumeclaim/data-esker-0", "pod/esker-0")
        settle(3)


def one_pod_is_enough():
    with no_request_fails():
        for replicas in [1, 3]:
            scale(replicas)
            settle(replicas)


def everything_is_deleted():
    kubectl("delete", "-f", MANIFEST)
    until("all pods are gone", lambda: not running(), 60)


STEPS = [
    only_the_pods_of_esker_have_rights, scaling_down_drains, a_rollout_waits_for_a_pod_that_is_down, tls_begins_without_a_pause,
    a_cluster_comes_back_smaller_from_zero, a_pod_is_scaled_away_while_it_is_down, pods_go_before_they_have_joined,
    a_volume_is_lost, one_pod_is_enough, everything_is_deleted,
]
for step in [start] + ([globals()[name] for name in sys.argv[3:]] or STEPS):
    print(time.strftime("%T"), step.__name__.replace("_", " "), flush=True)
    step()
print(time.strftime("%T"), f"passed, with {len(written)} keys")
