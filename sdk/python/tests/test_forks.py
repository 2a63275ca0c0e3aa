"""A forked child leaves its parent's locks and jobs alone. These tests need the member of test_client.py."""

import importlib.util
import subprocess
import sys
import unittest

TASKS_SURVIVE = sys.version_info < (3, 12)  # in later versions, asyncio runs no task in a forked child
needs_gevent = unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")

PRELUDE = """
import asyncio, contextlib, os, sys, threading, uuid
from trivet import AsyncClient, Client
name, client, stop = str(uuid.uuid4()), Client(), threading.Event()

def fork(end=sys.exit):
    if child := os.fork():
        print("child", os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        sys.stdout.flush()
        return True
    end(7)
"""


class ForkTest(unittest.TestCase):
    def output(self, program, patch=""):
        done = subprocess.run(
            [sys.executable, "-c", patch + PRELUDE + program], capture_output=True, text=True, timeout=60
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.splitlines()

    def test_a_child_that_leaves_the_block_does_not_release_the_lock(self):
        blocking = """
with client.lock(name) as lock:
    fork()
    print(client.add(name, guard=lock).value)
"""
        in_task = """
async def main():
    async with AsyncClient() as own, own.lock(name) as lock:
        fork()
        print(client.add(name, guard=lock).value)
asyncio.run(main())
"""
        for program in (blocking, in_task) if TASKS_SURVIVE else (blocking,):
            self.assertEqual(self.output(program), ["child 7", "1"])

    def test_a_child_that_leaves_the_block_does_not_release_a_lock_of_the_cache(self):
        program = """
from django.conf import settings
from django.core.cache import cache
settings.configure(CACHES={"default": {"BACKEND": "trivet.django.cache.TrivetCache"}})
with cache.lock(name, timeout=60) as lock:
    fork()
    print(lock.owned())
lock = cache.lock(name, timeout=60)
with contextlib.ExitStack() as stack:
    lock.acquire()
    stack.push(lock)
    fork()
    print(lock.owned())
print(lock.locked())
"""
        self.assertEqual(self.output(program), ["child 7", "True", "child 7", "True", "False"])

    @needs_gevent
    def test_a_child_stops_the_renewals_that_it_inherits(self):
        program = """
with client.lock(name, ttl=3) as lock:
    fork(lambda _: os._exit(lock.lost.wait(10)))
"""
        self.assertEqual(self.output(program, "from gevent import monkey; monkey.patch_all()"), ["child 1"])

    @needs_gevent
    def test_a_child_of_a_handler_neither_acknowledges_nor_releases_the_job(self):
        program = """
def handle(job):
    if fork(%s):
        stop.set()
        print(client.request("GET", f"/v1/queues/{name}/jobs/{job.id}")["state"])
client.enqueue(name, 1)
%s
"""
        in_task = "asyncio.run(AsyncClient().work(name, handle, stop=stop))"
        if TASKS_SURVIVE:
            self.assertEqual(self.output(program % ("sys.exit", in_task)), ["child 7", "in_flight"])
        for end in ("sys.exit", "str"):  # the child exits or returns; a thread cannot set the exit status
            greenlets = program % (end, "client.work(name, handle, stop=stop)")
            output = self.output(greenlets, "from gevent import monkey; monkey.patch_all()")
            self.assertEqual(output, ["child 0", "in_flight"])
