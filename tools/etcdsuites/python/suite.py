"""What a program does with etcd through python3-etcd3. The argument is HOST:PORT. A line for
each test says PASS or FAIL and its name."""

import io
import sys
import threading
import time
import traceback

import etcd3

host, port = sys.argv[1].rsplit(":", 1)


def connect():
    return etcd3.client(host=host, port=int(port), timeout=20)


def test_put_get_delete(c):
    assert c.get("kv/none") == (None, None)
    c.put("kv/a", "1")
    value, meta = c.get("kv/a")
    assert (value, meta.key, meta.version) == (b"1", b"kv/a", 1)
    c.put("kv/a", b"\xff\x00")
    value, meta = c.get("kv/a")
    assert (value, meta.version) == (b"\xff\x00", 2)
    assert c.delete("kv/a") is True
    assert c.delete("kv/a") is False


def test_ranges(c):
    for i in range(20):
        c.put("range/%02d" % i, str(i))
    assert [v for v, _ in c.get_prefix("range/")] == [str(i).encode() for i in range(20)]
    assert [v for v, _ in c.get_range("range/05", "range/08")] == [b"5", b"6", b"7"]
    down = [v for v, _ in c.get_prefix("range/", sort_order="descend")]
    assert down == [str(i).encode() for i in reversed(range(20))]
    assert all(v == b"" for v, _ in c.get_prefix("range/", keys_only=True))
    assert c.delete_prefix("range/").deleted == 20


def test_replace(c):
    assert c.put_if_not_exists("replace", "1") is True
    assert c.put_if_not_exists("replace", "2") is False
    assert c.replace("replace", "2", "3") is False
    assert c.replace("replace", "1", "3") is True
    assert c.get("replace")[0] == b"3"


def test_transaction(c):
    t = c.transactions
    held, answers = c.transaction(
        compare=[t.version("txn/a") == 0, t.create("txn/a") == 0],
        success=[t.put("txn/a", "1"), t.get("txn/a"), t.txn([t.value("txn/b") == "x"], [], [t.put("txn/b", "2")])],
        failure=[t.delete("txn/a")],
    )
    assert held and answers[1][0][0] == b"1", answers
    assert c.get("txn/b")[0] == b"2"
    held, _ = c.transaction(compare=[t.value("txn/a") > "1"], success=[], failure=[t.delete("txn/a")])
    assert not held and c.get("txn/a")[0] is None


def test_lease(c):
    lease = c.lease(100)
    c.put("lease/a", "1", lease=lease)
    assert lease.granted_ttl == 100 and 90 < lease.remaining_ttl <= 100
    assert list(lease.keys) == [b"lease/a"]
    assert [r.TTL for r in lease.refresh()] == [100]
    lease.revoke()
    assert c.get("lease/a")[0] is None


def test_lease_ends(c):
    c.put("lease/b", "1", lease=c.lease(1))
    until = time.time() + 20
    while c.get("lease/b")[0] is not None:
        assert time.time() < until
        time.sleep(0.1)


def test_watch(c):
    events, cancel = c.watch_prefix("watch/")
    c.put("watch/a", "1")
    c.put("watch/b", "2")
    c.delete("watch/a")
    seen = [next(events) for _ in range(3)]
    cancel()
    assert [(type(e).__name__, e.key) for e in seen] == [
        ("PutEvent", b"watch/a"), ("PutEvent", b"watch/b"), ("DeleteEvent", b"watch/a")]
    # And again, from the past.
    events, cancel = c.watch_prefix("watch/", start_revision=seen[0].mod_revision, prev_kv=True)
    again = [next(events) for _ in range(3)]
    cancel()
    assert [e.mod_revision for e in again] == [e.mod_revision for e in seen]
    assert again[2].prev_value == b"1"


def test_watch_callback(c):
    came = threading.Event()
    watch = c.add_watch_callback("callback", lambda response: came.set())
    c.put("callback", "1")
    assert came.wait(20)
    c.cancel_watch(watch)


def test_lock(c):
    # To wait for a lock fails in Debian's version of the library, whatever the server.
    first, second = c.lock("l", ttl=60), c.lock("l", ttl=60)
    assert first.acquire() and first.is_acquired()
    assert not second.is_acquired()
    assert first.release()
    assert second.acquire() and second.release()


def test_compact(c):
    c.put("compact", "1")
    _, meta = c.get("compact")
    c.put("compact", "2")
    c.compact(meta.mod_revision + 1)
    events, cancel = c.watch("compact", start_revision=meta.mod_revision)
    try:
        next(events)
        raise AssertionError("a watch of compacted history")
    except etcd3.exceptions.RevisionCompactedError as e:
        assert e.compacted_revision == meta.mod_revision + 1
    finally:
        cancel()


def test_status(c):
    status = c.status()
    assert status.leader.name in [m.name for m in c.members]
    assert len(list(c.members)) == 3
    assert list(c.list_alarms()) == []
    c.defragment()


def test_hash(c):
    assert c.hash() > 0


def test_snapshot(c):
    file = io.BytesIO()
    c.snapshot(file)
    assert len(file.getvalue()) > 0


failed = False
for name, test in list(globals().items()):
    if not name.startswith("test_"):
        continue
    try:
        with connect() as client:
            test(client)
        print("PASS", name[len("test_"):], flush=True)
    except Exception:  # whatever it is, the next test runs
        failed = True
        print("FAIL", name[len("test_"):], flush=True)
        traceback.print_exc(file=sys.stdout)
sys.exit(failed)
