"""Uses the console as an operator would. `run` beside this file starts it."""
import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request

from playwright.sync_api import expect, sync_playwright

import servers
from servers import Client, ErrorReply, Node, wait_for

HOSTILE_NAME = '<img src=x onerror=alert(1)>"&'
HOSTILE_VALUE = "</div><script>alert(2)</script><svg onload=alert(3)>&amp; `ü`"
SMALL = ["--memory-budget", "32MiB", "--durability", "buffered"]
faults = []


def get(node, path):
    return urllib.request.urlopen(f"http://{node.http}{path}").read().decode()


def configured(text):
    file = servers.SCRATCH / f"{len(servers.processes)}.toml"
    file.write_text(text)
    return ["--config", file]


def cluster(places, *flags):
    """Starts a node for each (data centre, zone, weight)."""
    nodes = []
    for dc, zone, weight in places:
        nodes.append(Node("--dc", dc, "--zone", zone, "--weight", weight, *flags, *(["--join", nodes[0].peer] if nodes else [])))
    for node in nodes:
        wait_for("all nodes", lambda: get(node, "/status").count('"liveness":"alive"') == len(nodes))
    wait_for("a write", lambda: nodes[0].answers("SET", "greeting", "hello"))
    return nodes


def write(client, pairs):
    pair = lambda: (f"user:{random.randrange(200_000)}", random.randbytes(random.choice([60, 400])).hex())
    client("MSET", *(word for _ in range(pairs) for word in pair()))


def load(node):
    """Writes and reads until the node ends."""

    def work(client):
        with contextlib.suppress(OSError):
            for _ in range(1_000_000):
                with contextlib.suppress(ErrorReply):
                    write(client, 5)
                    client("GET", f"user:{random.randrange(200_000)}")
                time.sleep(0.002)

    threading.Thread(target=work, args=[Client(node.port)], daemon=True).start()


def visit(node, needs_password=False, **options):
    """Opens the address that the node has printed."""
    wait_for("the address", lambda: "console  " in node.log.read_text())
    address = re.search(r"^console  (\S+)", node.log.read_text(), re.MULTILINE)[1]
    page = browser.new_page(viewport={"width": 1280, "height": 800}, **options)
    page.on("pageerror", lambda error: faults.append(error.stack))
    page.on("dialog", lambda dialog: (faults.append(f"a script has run: {dialog.message}"), dialog.dismiss()))
    page.on("console", lambda line: "Failed to load resource" in line.text or line.type != "error" or faults.append(line.text))
    page.on("request", lambda it: it.method == "GET" and it.url.startswith(address) or faults.append(f"{it.method} {it.url}"))
    policy = page.goto(address).headers["content-security-policy"]
    assert "default-src 'none'" in policy and "unsafe" not in policy, policy
    expect(page.locator("body")).to_contain_text("needs a password" if needs_password else f"node {node.peer}")
    return page


def photograph(page, name):
    for scheme, width in ("dark", 360), ("dark", 1280), ("light", 1280):
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        page.screenshot(path=f"{os.environ['WORK']}/{name}-{scheme}-{width}.png", full_page=True, caret="initial")
        assert page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} is wider than {width} pixels"


def state_of(page, node):
    return page.locator("#cluster tr", has_text=node.peer).locator(".state")


def look_up(page, key, keyspace="default"):
    page.select_option("[name=keyspace]", keyspace)
    page.fill("[name=key]", key)
    page.keyboard.press("Enter")
    return page.locator("#answer")


def rules():
    subprocess.run(["promtool", "test", "rules", "examples/monitoring/alerts_test.yml"], check=True)


def three():
    flags = [*SMALL, *configured(f"databases = ['default', '{HOSTILE_NAME}']\nkeyspaces.default.format = ['block', 'dict']")]
    first, victim, _ = cluster([("east", zone, 1) for zone in "abc"], *flags)
    client = Client(first.port)
    for _ in range(300):
        with contextlib.suppress(ErrorReply):
            write(client, 500)
    load(first)
    page = visit(first)
    expect(page.locator("#cluster .state")).to_have_text(["alive"] * 3)
    expect(page.locator("#cluster")).to_contain_text("May I stop a node? Yes")
    expect(page.locator("#node")).to_contain_text(re.compile(r"all [1-9].*median [1-9].*budget of 32\sMiB"))
    expect(page.locator(".tree", has_text="default.bodies")).to_contain_text(re.compile("format block.*format dict.*flushes[1-9].*compactions[1-9]"))
    keys_stay_text(page, client)

    victim.kill()
    expect(state_of(page, victim)).to_have_text("down")
    expect(page.locator("#cluster")).to_contain_text("May I stop a node? No")
    problem = next(it for it in json.loads(get(first, "/status"))["problems"] if it["kind"] == "node_down")
    expect(page.locator("#cluster")).to_contain_text(problem["text"].split("`")[0])
    expect(page.locator("#cluster tr", has_text=victim.peer).locator("td").nth(4)).to_have_text(re.compile("^[1-9]"))
    photograph(page, "three-down")
    victim.start()
    expect(state_of(page, victim)).to_have_text("alive")
    expect(page.locator("#cluster")).to_contain_text("May I stop a node? Yes")

    a_join_shows_its_progress(page, Node("--join", first.peer, "--dc", "east", "--zone", "d", "--copy-pause", 20, *flags))
    first.kill()
    expect(page.get_by_role("alert")).to_contain_text("This node does not answer")
    first.start()
    expect(page.get_by_role("alert")).to_be_empty()


def keys_stay_text(page, client):
    client("SELECT", 1)
    [context] = client("EK.GET", HOSTILE_NAME)
    for value in "older", HOSTILE_VALUE:
        client("EK.SET", HOSTILE_NAME, value, "CTX", context)
    answer = look_up(page, HOSTILE_NAME, HOSTILE_NAME)
    expect(answer.locator(".value")).to_have_text([HOSTILE_VALUE, "older"])
    expect(answer.locator("h3 code")).to_have_text(HOSTILE_NAME)
    expect(answer.locator("li")).to_have_count(3)
    expect(page.locator(".tree h3 bdi", has_text=HOSTILE_NAME)).to_have_text(f"{HOSTILE_NAME}.heads")
    expect(page.locator("main :is(img, script, [onload], [onerror])")).to_have_count(0)


def a_join_shows_its_progress(page, new):
    load(new)
    progress = page.locator(".progress", has_text=new.peer).locator("progress")
    expect(progress).to_have_attribute("value", re.compile("^[1-9]"))
    before = progress.get_attribute("value")
    expect(page.locator("#cluster")).to_contain_text(re.compile("Under way: node .* joins"))
    expect(progress).to_have_attribute("value", re.compile(f"^(?!{before}$)"))
    assert int(progress.get_attribute("value")) > int(before)
    photograph(page, "three-join")
    # The picture of the README ends below the first trees.
    tree = page.locator(".tree").first.evaluate("it => it.getBoundingClientRect().bottom + scrollY")
    page.screenshot(path=f"{os.environ['WORK']}/console.png", full_page=True, clip={"x": 0, "y": 0, "width": 1280, "height": tree + 8})
    expect(page.locator("#cluster")).not_to_contain_text("Under way", timeout=600_000)
    expect(page.locator(".ring circle")).to_have_count(4)


class Guarded(Node):
    def answers(self, *_):
        return super().answers("AUTH", "secret")


def secured():
    """One node with TLS and passwords, by keyboard alone."""
    tls = servers.SCRATCH / "tls"
    subprocess.run([os.environ["ESKER"], "certificates", tls, "127.0.0.1"], check=True, stdout=subprocess.DEVNULL)
    files = [word for name in ("cert", "key", "ca") for word in (f"--tls-{name}", tls / f"127.0.0.1/{name}.pem")]
    user = "{name = 'ada', password = 'pä:ss', keyspaces = ['default'], read-only = true}"
    node = Guarded(*files, "--zone", "<b>z</b>", "--tls-optional", "resp", *configured(f"password = 'secret'\ndatabases = ['default', 'other']\nusers = [{user}]"))
    client = Client(node.port)
    client("AUTH", "secret")
    client("HSET", b"user \xff", "name", "Ada Lovelace", "note", HOSTILE_VALUE)
    # The browser does not know the test's authority.
    page = visit(node, needs_password=True, ignore_https_errors=True)
    assert page.url.startswith("https:")
    expect(page.locator("body")).not_to_contain_text(re.compile(f"other|{node.peer}"))
    answer, alert, keys = page.locator("#answer"), page.get_by_role("alert"), page.keyboard

    def tab(times, then=""):
        for _ in range(times):
            keys.press("Tab")
        keys.type(then)

    tab(4, "ada")
    tab(1, "pä:s\n")
    expect(alert).to_contain_text("is wrong")
    keys.type("s\n")
    expect(alert).to_contain_text("is restricted")
    expect(page.locator("[name=keyspace] option")).to_have_text(["default"])
    tab(3, "user \\xff\n")
    expect(answer).to_contain_text("The key has no value")
    tab(2, " \n")
    expect(answer.locator(".value bdi")).to_have_text(["name", "Ada Lovelace", "note", HOSTILE_VALUE])

    page.fill("[name=user]", "")
    page.fill("[name=password]", "secret")
    keys.press("Enter")
    expect(page.locator("#cluster td").first).to_have_text("<b>z</b>")
    expect(page.locator("#login")).to_be_hidden()
    page.focus("#cluster a")
    for _ in range(2):
        page.wait_for_event("response")
    expect(page.locator("#cluster a")).to_be_focused()
    photograph(page, "one")
    expect(look_up(page, "any", "other")).to_contain_text("The key has no value")


def mishaps():
    """What the page says before the first write, and while nodes are down or paused."""
    flags = [*SMALL, "--databases", "default,other"]
    first = Node(*flags)
    nodes = [first, Node("--join", first.peer, *flags), Node("--join", first.peer, *flags)]
    page = visit(first)
    expect(page.locator("#cluster .state")).to_have_text(["alive"] * 3)
    expect(look_up(page, "k").locator("li")).to_have_count(3)
    expect(page.locator(".disk")).to_contain_text(re.compile("free of .*tables of the store"))
    wait_for("a write", lambda: first.answers("SET", "k", "v"))
    client = Client(first.port)
    answers_are_exact(page, client)

    nodes[2].kill()
    expect(state_of(page, nodes[2])).to_have_text("down")
    expect(page.locator("#cluster tr", has_text=nodes[2].peer)).not_to_contain_text("leads changes")
    for command in page.locator("#cluster code", has_text="esker cluster ").all_inner_texts():
        assert command.endswith(f" --at http://{first.http}"), command
    expect(page.locator("#cluster code", has_text=" --at ").first).to_be_visible()

    page.set_viewport_size({"width": 1280, "height": 400})
    page.goto(page.url + "#key")
    page.reload()
    expect(page.locator("#key form")).to_be_in_viewport()
    expect(look_up(page, "k").locator("li")).to_have_count(3)
    a_paused_node_is_noticed(page, first)


def answers_are_exact(page, client):
    answer = look_up(page, "k")
    page.select_option("[name=keyspace]", "other")
    expect(answer.locator("h3")).to_contain_text(re.compile(r"in default at \d"))
    client("MSET", "long", "日" * 10_000, "bytes", b"\x00\xff", "text", "\\x00\\xff")
    expect(look_up(page, "long").locator(".value")).to_have_text("日" * (16_384 // 3))
    expect(look_up(page, "bytes").locator(".value")).to_have_text("\\x00\\xff")
    expect(look_up(page, "text").locator(".value")).to_have_text("\\x5cx00\\x5cxff")


def a_paused_node_is_noticed(page, node):
    def set_hidden(is_hidden):
        page.evaluate(f"""Object.defineProperty(document, 'hidden', {{value: {json.dumps(is_hidden)}, configurable: true}});
            document.dispatchEvent(new Event('visibilitychange'))""")

    set_hidden(True)
    page.wait_for_timeout(7000)
    node.child.send_signal(signal.SIGSTOP)
    set_hidden(False)
    expect(page.locator("#cluster")).to_have_css("filter", "grayscale(1)", timeout=1000)
    expect(page.locator("#answer ul")).to_have_css("filter", "grayscale(1)", timeout=1000)
    expect(look_up(page, "k")).to_contain_text("the node does not answer", timeout=10_000)
    expect(page.get_by_role("alert")).to_contain_text(re.compile(r"what it said \d.* ago"))
    node.child.send_signal(signal.SIGCONT)
    expect(page.locator("#cluster")).to_have_css("filter", "none")


def stalls():
    """The slowest compression keeps flushes behind."""
    node = Node("--memory-budget", "8MiB", "--durability", "buffered", *configured("keyspaces.default = {format = 'block', compression = 'zstd:22'}"))
    servers.Process("load", ["redis-benchmark", "-p", node.port, *"-t set -d 2000 -r 1000000 -n 1000000 -P 16 -c 8".split()])
    page = visit(node)
    expect(page.locator(".tree", has_text="default.bodies")).to_contain_text(re.compile("stallsfor up to [1-9]"))
    expect(page.locator("#node .note")).to_contain_text(re.compile("Writes stall.*(memtable|L0|compaction)"))
    photograph(page, "stalls")


def twelve_nodes():
    return cluster([(dc, f"{dc}-{zone}", weight) for dc in ("east", "west") for zone in "abc" for weight in (1, 2)], "--replicas", 6, *SMALL)


def twelve():
    nodes = twelve_nodes()
    load(nodes[0])
    page = visit(nodes[0])
    nodes[7].kill()
    expect(state_of(page, nodes[7])).to_have_text("down")
    expect(page.locator(".ring circle")).to_have_count(12)
    expect(page.locator("#cluster tbody th")).to_have_text(["Data centre east", "Data centre west"])
    expect(look_up(page, "greeting").locator("li")).to_have_count(6)
    photograph(page, "twelve")


def cost():
    """One of twelve idle nodes, once it has its five minutes of samples."""
    node = twelve_nodes()[0]
    used = lambda: float(re.search(r"^esker_processor_seconds_total (.*)", get(node, "/metrics"), re.MULTILINE)[1])

    def per_cent(wait):
        before = used()
        wait(60)
        return (used() - before) / 60 * 100

    time.sleep(240)
    closed, page, answers = per_cent(time.sleep), visit(node), []
    page.on("response", lambda response: answers.append(response))
    opened = per_cent(lambda seconds: page.wait_for_timeout(1000 * seconds))
    print(f"the node uses {closed:.2f} % of a core, and {opened:.2f} % while a page gets {len(answers)} answers a minute")
    assert len(answers) > 20 and opened - closed < 1


PARTS = {part.__name__: part for part in (rules, three, secured, mishaps, stalls, twelve, cost)}
if unknown := set(sys.argv[1:]) - set(PARTS):
    sys.exit(f"there is no part {unknown.pop()}, only {', '.join(PARTS)}")
expect.set_options(timeout=90_000)
with sync_playwright() as playwright:
    quiet = ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
    quiet.append("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
    for name in sys.argv[1:] or PARTS:
        with playwright.chromium.launch(executable_path=shutil.which(os.environ["CHROMIUM"]), args=quiet) as browser:
            try:
                PARTS[name]()
            finally:
                assert not faults, faults
        for process in servers.processes:
            process.kill()
        print(f"pass  {name}", flush=True)
