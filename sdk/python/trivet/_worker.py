import contextlib
import math
import random
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from inspect import iscoroutine, iscoroutinefunction
from time import monotonic
from typing import Any

import httpx

from ._api import Api
from ._errors import PermanentError, TrivetError, has_code, log
from ._member import spawn
from ._renewal import keep_alive
from ._transport import TICK
from ._values import TxnResult, duration, escape, integer, present, value_of

EXIT_TIME = 3.0  # how long a canceled handler has to return, and its outcome then has to commit at shutdown
DENIED_FOR = 60.0  # how long a worker waits for its token to be replaced


class Job:
    """One delivery of a job. `attempt` counts from 1."""

    def __init__(self, worker: "Worker", raw: dict[str, Any]) -> None:
        self.id: str = raw["id"]
        self.value: Any = value_of(raw)
        self.attempt: int = raw["attempt"]
        self.group: str | None = raw.get("group")
        self.canceled = threading.Event()
        """Set at the job's timeout, at the end of the shutdown's grace period, or when the job is lost."""
        self._worker, self._receipt, self._path = worker, raw["receipt"], f"{worker.path}/jobs/{escape(self.id)}"
        self._is_suspect: bool = raw.get("suspect", False)
        self._received, self._finished = monotonic(), threading.Event()
        self._ended = self._acknowledging = self._interrupted = False

    def done(self, ops: Sequence[Mapping[str, object]] = ()) -> TxnResult:
        """Acknowledges the job and applies the operations in one transaction, at most once per job. It outlasts outages."""
        worker, self._acknowledging = self._worker, True
        body = {"then": [*ops, {"op": "ack", "queue": worker.queue, "id": self.id, "receipt": self._receipt}]}
        try:
            result = worker.api.send("POST", "/v1/txn", {"values": "json"}, body, timeout=math.inf, stop=worker.ending).json(parse_int=integer)
            self._ended = True
            return TxnResult(True, result["revision"], result["results"][:-1])
        finally:
            self._acknowledging = self._ended

    def _interrupt(self) -> None:
        """Cancels the handler for a reason that is not the job's fault."""
        if not (self._acknowledging or self.canceled.is_set()):
            self._interrupted = True
            self.canceled.set()

    def _extend(self, timeout: float) -> None:
        body = {"receipt": self._receipt}
        self._worker.api.send("POST", f"{self._path}/extend", None, body, repeatable=True, timeout=timeout, stop=self._finished)

    def _release(self, **how: object) -> None:
        ending, body = self._worker.ending, present(receipt=self._receipt, **how)
        timeout, stop = (EXIT_TIME, None) if ending.is_set() else (math.inf, ending)
        try:
            self._worker.api.send("POST", f"{self._path}/nack", None, body, timeout=timeout, stop=stop)
        except TrivetError as error:
            if error.code != "job_lost":
                log.warning("queue %s: job %s was not released, and waits for its visibility timeout: %s", self._worker.queue, self.id, error)


@dataclass(eq=False)
class Worker:
    """One call of `work`. Its thread receives, and each job has a thread that supervises its handler's."""

    api: Api
    queue: str
    handler: Callable[[Job], object]
    stop: threading.Event
    concurrency: int
    max_attempts: int
    visibility: float
    job_timeout: float
    grace: float
    backoff: float
    max_backoff: float
    ordered: bool

    def __post_init__(self) -> None:
        if not callable(self.handler) or iscoroutinefunction(self.handler):
            raise TypeError("the handler must be a plain function, not a coroutine function")
        if not 1 <= self.concurrency <= 10_000:
            raise ValueError("the concurrency must be between 1 and 10,000")
        if not (self.visibility >= 1 and self.job_timeout > 0 and self.grace >= 0 and 0 <= self.backoff <= self.max_backoff):
            raise ValueError("visibility must be at least 1, job_timeout positive, grace not negative, and backoff from 0 to max_backoff")
        self.path = f"/v1/queues/{escape(self.queue)}"
        # The stages of a shutdown: no more receives, no more handlers, no more acknowledgments.
        self._receiving, self._handling, self.ending = threading.Event(), threading.Event(), threading.Event()
        self._changed = threading.Condition()  # guards the four below
        self._running: set[Job] = set()
        self._slots: set[Job] = set()  # the jobs that count toward the concurrency
        self._groups: dict[str, Job] = {}  # each group's latest job
        self._suspect: Job | None = None  # the job that may crash the process

    def run(self) -> None:
        spawn(self._shut_down)
        try:
            self._receive_all()
        finally:
            self._receiving.set()
            with self._changed:
                self._changed.wait_for(lambda: not self._running)
            self.ending.set()

    def _stopping(self) -> bool:
        return self.stop.is_set() or self._receiving.is_set()

    def _shut_down(self) -> None:
        while not self._stopping():
            self._receiving.wait(TICK)
        self.ending.wait(min(self.grace, threading.TIMEOUT_MAX))
        self._handling.set()
        self.ending.wait(2 * EXIT_TIME)
        self.ending.set()

    def _receive_all(self) -> None:
        accepted, denied_since, cannot_skip = False, math.inf, None
        while not self._stopping():
            with self._changed:
                # One suspect runs at a time. If the cluster cannot leave the others out, nothing is received for a while.
                suspect, free = self._suspect, (1 if self.ordered else self.concurrency) - len(self._slots)
                skip = suspect is not None and suspect is not cannot_skip
                if free <= 0 or (suspect and not skip and monotonic() - suspect._received < self.visibility):
                    self._changed.wait(TICK)
                    continue
            try:
                since = monotonic()
                for job in self._receive(free, skip):
                    self._start(job, since)
                accepted, denied_since = True, math.inf
            except TrivetError as error:
                if self._stopping():
                    return
                if skip and error.code in ("upgrading", "bad_request"):
                    cannot_skip = suspect
                    continue
                denied = error.code in ("unauthenticated", "permission_denied")
                denied_since = min(denied_since, monotonic()) if denied else math.inf
                refused = not accepted and (denied or error.code in ("bad_request", "bad_key"))
                if refused or error.code == "closed" or monotonic() - denied_since > DENIED_FOR:
                    raise
                log.warning("queue %s: receiving jobs failed; retrying: %s", self.queue, error)
                self._receiving.wait(0.5)

    def _receive(self, limit: int, skip: bool) -> list[Job]:
        """A shutdown lets a receive run to its end, because jobs may be on their way."""

        def unused(response: httpx.Response) -> None:  # a receive has no identity, so a rival attempt takes other jobs
            for raw in response.json(parse_int=integer)["jobs"]:
                Job(self, raw)._release(refund=True)

        wait, path = 0.2 if skip else 1, f"{self.path}/receive"
        body = present(limit=min(limit, 100), wait=duration(wait), visibility=duration(self.visibility))
        body |= present(max_attempts=self.max_attempts or None, ordered=self.ordered or None, skip_suspects=skip or None)
        response = self.api.send("POST", path, {"values": "json"}, body, wait=wait, timeout=5, repeatable=True, optional=skip, unused=unused)
        return [Job(self, raw) for raw in response.json(parse_int=integer)["jobs"]]

    def _start(self, job: Job, since: float) -> None:
        group, predecessor = "" if self.ordered else job.group, None

        def run() -> None:
            try:
                self._process(job, since, group is not None, predecessor)
            finally:
                job._finished.set()
                with self._changed:
                    self._running.remove(job)
                    if group is not None and self._groups.get(group) is job:
                        del self._groups[group]
                    if self._suspect is job:
                        self._suspect = None
                    self._free_slot(job)

        with self._changed:
            self._running.add(job)
            self._slots.add(job)
            if job._is_suspect:
                self._suspect = job
            if group is not None:
                predecessor, self._groups[group] = self._groups.get(group), job
        spawn(run)

    def _free_slot(self, job: Job) -> None:
        with self._changed:
            self._slots.discard(job)
            self._changed.notify()

    def _process(self, job: Job, since: float, exclusive: bool, predecessor: Job | None) -> None:
        """Runs a job and commits its outcome. The handler of its group's previous job may still run, although that job is gone."""
        with contextlib.suppress(TrivetError):
            keep_alive(self.visibility, since, job._extend, job._finished, job._interrupt, job._interrupt if exclusive else lambda: None)
            if predecessor and not predecessor._finished.wait(EXIT_TIME):
                self._free_slot(job)  # so that other groups proceed
                predecessor._finished.wait()
                with self._changed:
                    self._slots.add(job)
            if not (self._stopping() or job.canceled.is_set()):
                return self._attempt(job, exclusive)
        job._release(refund=True)
        if predecessor:  # the group's next job waits only for this one
            self._free_slot(job)
            predecessor._finished.wait()

    def _attempt(self, job: Job, exclusive: bool) -> None:
        error = self._handle(job, exclusive)
        if error is None and not job._ended:
            try:
                job.done()
            except TrivetError as failure:
                error = failure
        if error is None:
            return
        log.warning("queue %s: attempt %d of job %s failed", self.queue, job.attempt, job.id, exc_info=error)
        if job._ended:
            return
        text = f"{type(error).__name__}: {error}"[:1024].encode(errors="replace").decode()
        if job._interrupted or has_code(error, "job_lost"):
            job._release(refund=True)  # if the job was deleted, this frees its group
        elif isinstance(error, PermanentError) or 0 < self.max_attempts <= job.attempt:
            job._release(error=text, dead=True)
        else:
            delay = min(self.backoff * 2 ** min(job.attempt - 1, 64), self.max_backoff) * random.uniform(1, 1.25)
            job._release(error=text, delay=duration(delay or None))

    def _handle(self, job: Job, exclusive: bool) -> BaseException | None:
        """Returns the handler's error, and gives up on a handler that ignores its cancellation."""
        errors: list[BaseException] = []

        def call() -> None:
            try:
                if iscoroutine(result := self.handler(job)):
                    result.close()
                    raise TypeError("the handler returned a coroutine, which nothing runs: use asyncio.run")
            except BaseException as error:
                errors.append(error)

        thread, limit, canceled = spawn(call), monotonic() + self.job_timeout, math.inf
        while True:
            thread.join(TICK)
            if not thread.is_alive():
                break
            if not job.canceled.is_set() and (self._handling.is_set() or monotonic() > limit):
                job._interrupted = self._handling.is_set()
                job.canceled.set()
            if job.canceled.is_set():
                canceled = min(canceled, monotonic())
            if monotonic() - canceled > EXIT_TIME:
                if not exclusive or self._handling.is_set():
                    errors.append(RuntimeError("the handler ignored its cancellation"))
                    break
                self._free_slot(job)  # its group waits, but no other
        if errors and job.canceled.is_set() and not job._interrupted and not isinstance(errors[0], PermanentError):
            return TimeoutError(f"timed out after {self.job_timeout} s: {errors[0]}")
        return errors[0] if errors else None
