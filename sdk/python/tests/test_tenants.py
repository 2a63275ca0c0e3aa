"""Follows docs/tenants.md as it is printed, on a secured cluster that one of 1,000 tenants floods.

This test needs trivet and bash in the PATH.
"""

import itertools
import json
import os
import re
import socket
import subprocess
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from trivet import Client, Once, TrivetError, Tx

BLOCKS = re.findall("```(\\w+)\n(.*?)```", (Path(__file__).parents[3] / "docs/tenants.md").read_text(), re.DOTALL)
KINDS = ("tickets", "comments", "outbox", "webhooks")
OTHERS = ["acme2"] + [f"t{i}" for i in range(998)]
LARGE = "x" * 20_000


class TenantTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("TRIVET_")}
        with ExitStack() as listeners:
            ports = [listeners.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
            addresses = [f"127.0.0.1:{port.getsockname()[1]}" for port in ports]
        members = list(zip(("n1", "n2", "n3"), addresses[:3], addresses[3:], strict=True))
        self.run_shell("trivet cert init " + " ".join(f"{id}={api}" for id, api, _ in members))
        first = ",".join(f"{id}={peer}" for id, _, peer in members)
        for id, api, peer in members:  # without the guide's quotas, the flood would fill this store
            self.start(
                f"serve --id {id} --data {id} --certs certs/{id} --api {api} --peer {peer} "
                f"--initial-cluster {first} --quota 16MiB"
            )
        self.env |= {"TRIVET_CERTS": "certs/admin", "TRIVET_TIMEOUT": "60s", "target": "backups"}
        self.run_shell("trivet ready --wait 60s")
        self.wait_for(lambda: self.succeeds("trivet token list"))
        self.start("backup run --to backups --every 1s")
        grants = " ".join(f"--write {kind}/" for kind in (*KINDS, "cache", "queues/mail"))
        token = self.run_shell(f"trivet token create desk {grants} --index inbox").strip()
        endpoints = [f"https://{api}" for _, api, _ in members]
        self.client = Client(endpoints, certs=self.dir / "certs/admin", token=token, timeout=60)
        self.addCleanup(self.client.close)

    def start(self, arguments):
        process = subprocess.Popen(
            ["trivet", *arguments.split()],
            cwd=self.dir,
            env=self.env,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def bash(self, script):
        command = ["bash", "-ec", script]
        return subprocess.run(command, cwd=self.dir, env=self.env, capture_output=True, text=True, timeout=90)

    def succeeds(self, script):
        return self.bash(script).returncode == 0

    def run_shell(self, script):
        result = self.bash(script)
        self.assertEqual(result.returncode, 0, script + result.stderr)
        return result.stdout

    def follow(self, command):
        """Runs the guide's shell block that has this command."""
        ((language, text),) = [block for block in BLOCKS if f"trivet {command}" in block[1]]
        return self.run_shell(text.split("\n")[0].removeprefix("$ ") if language == "console" else text)

    def wait_for(self, condition):
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def keys(self, tenant):
        return {item.key: item.value for kind in KINDS for item in self.client.list(f"{kind}/{tenant}/")}

    def test_a_flood_fails_no_other_tenant_and_the_flooder_is_deleted_and_restored(self):
        client, sent, stop, acme_mail_works = self.client, [], threading.Event(), threading.Event()

        def send(mail):
            tenant, id, _ = mail["to"].split(" ")
            if tenant == "acme":
                acme_mail_works.wait()
            sent.append((tenant, id))

        guide = {"trivet": client, "Tx": Tx, "send": send}
        self.follow("quota set")
        exec("".join(text for language, text in BLOCKS if language == "python"), guide)

        def writes(tenant, id, text):
            def comment(tx):
                tx.put(f"comments/{tenant}/{id}/1", {"text": text})

            return (
                lambda: guide["open_ticket"](tenant, id, f"{tenant} {id} {text}"),
                lambda: client.transaction(comment),
                lambda: client.transaction(lambda tx: text, once=Once(f"webhooks/{tenant}/", id)),
                lambda: client.put(f"cache/{tenant}/{id}", text, evictable=True, ttl=600),
            )

        def flood():
            refused = set()
            for id in range(300):  # 18 MB, and 6 MB of cached entries
                for kind, write in enumerate(writes("acme", str(id), LARGE)):
                    try:
                        write()
                    except TrivetError as error:
                        self.assertEqual(error.code, "quota_exceeded")
                        refused.add(kind)
            return refused

        def serve(tenant, id):
            for write in writes(tenant, id, "hello"):
                write()
            self.assertEqual({item.key.split("/")[1] for item in guide["inbox"](tenant)}, {tenant})

        def keep_serving():
            for id, tenant in zip(range(1, 100_000), itertools.cycle(OTHERS)):
                if stop.is_set():
                    return
                serve(tenant, str(id))

        threads = ThreadPoolExecutor(12)
        self.addCleanup(threads.shutdown, cancel_futures=True)
        self.addCleanup(acme_mail_works.set)
        self.addCleanup(stop.set)
        worker = threads.submit(client.work, "mail", guide["handle"], stop=stop, concurrency=8)
        flooding = threads.submit(flood)
        list(threads.map(serve, OTHERS, itertools.repeat("0")))
        traffic = threads.submit(keep_serving)
        self.assertEqual(flooding.result(), {0, 1, 2}, "all but the cache must have been refused")
        self.wait_for(lambda: {(tenant, "0") for tenant in OTHERS} <= set(sent))  # although acme's mail hangs
        self.assertLessEqual(set(OTHERS), {item.key.split("/")[1] for item in client.list("cache/")})

        self.assertRegex(self.follow("usage").split("\n")[1], "^comments/acme/ .* 1MiB +(9.|100)%$")
        stored = self.keys("acme")
        self.follow("export")
        rows = (self.dir / "acme.jsonl").read_text().splitlines()
        self.assertEqual({json.loads(row)["trivet_key"] for row in rows}, set(stored))

        self.env["before"] = str(int(self.follow("delete").split()[-1]) - 1)
        self.assertEqual(self.keys("acme"), {})
        self.assertIsNotNone(client.get("tickets/acme2/0"))
        acme_mail_works.set()
        self.wait_for(lambda: not any("outbox/acme/" in str(item.value) for item in client.list("queues/mail/data/")))
        self.assertEqual([id for tenant, id in sent if tenant == "acme"], ["0"], "only the running job may send")

        self.wait_for(lambda: self.succeeds('trivet restore --from backups --to "$before" -o try'))
        self.follow("restore")
        self.assertEqual(self.keys("acme"), stored)
        guide["resume"]("acme")
        self.wait_for(lambda: not list(client.list("outbox/acme/")))
        pending = [key.split("/")[2] for key in stored if key.startswith("outbox/")]
        self.assertEqual([id for tenant, id in sent if tenant == "acme"], ["0", *pending])

        stop.set()
        traffic.result()
        worker.result()
