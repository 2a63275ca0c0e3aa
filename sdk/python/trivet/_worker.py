import asyncio
import contextlib
import math
import random
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._api import Api
from ._arguments import check_naturals
from ._errors import CLOSED, PermanentError, TrivetError, has_code, log, warn_ignored
from ._http import Response
from ._job import EXIT_TIME, BaseJob, Source
from ._renewal import keep_alive
from ._runtime import TICK, Background, Flag
from ._values import duration, present

Job = BaseJob[Any]
SHORTEST_ISOLATION = 15.0
DENIED_FOR = 60.0  # how long a worker waits for its token to be replaced


@dataclass(eq=False)
class Worker:
    """One call of `work`. Its caller receives, and each job has a thread or task that supervises its handler's."""

    api: Api
    job_type: type[Job]
    queue: str
    handler: Callable[[Any], object]
    stop: Flag | None
    concurrency: int
    max_attempts: int
    visibility: float
    job_timeout: float
    grace: float
    backoff: float
    max_backoff: float
    ordered: bool

    def __post_init__(self) -> None:
        self.max_attempts = self.max_attempts or 0  # None is unlimited, as in the HTTP API
        check_naturals(max_attempts=self.max_attempts)
        if not callable(self.handler):
            raise TypeError("the handler must be a function")
        if not 1 <= self.concurrency <= 10_000:
            raise ValueError("the concurrency must be between 1 and 10,000")
        if not (self.visibility >= 1 and self.job_timeout > 0 and self.grace >= 0 and 0 <= self.backoff <= self.max_backoff):
            raise ValueError("visibility must be at least 1, job_timeout positive, grace not negative, and backoff from 0 to max_backoff")
        if self.ordered and self.concurrency > 1:
            warn_ignored("concurrency has no effect, because an ordered queue runs one job at a time")
        self._runtime = runtime = self.api.runtime
        # The stages of a shutdown: no more receives, no more handlers, no more acknowledgments.
        self._receiving, self._handling, self._ending = runtime.event(), runtime.event(), runtime.event()
        self._source = Source(self.api, self.queue, self._ending)
        self._freed = runtime.event()  # wakes the receiver
        self._polling = threading.Lock()  # held during a receive, and never waited for: each receive may bring a suspect
        self._mutex = threading.Lock()  # guards the four below; never held during a wait
        self._running: set[Job] = set()
        self._slots: set[Job] = set()  # the jobs that count toward the concurrency
        self._groups: dict[str, Job] = {}  # each group's latest job
        self._suspect: Job | None = None  # the latest job that may crash the process

    async def run(self) -> None:
        self._runtime.spawn(self._shut_down)
        try:
            await self._receive_all()
            if self.api.closed and not (self.stop and self.stop.is_set()):
                raise TrivetError(CLOSED.copy())
        except asyncio.CancelledError:
            self._handling.set()
            raise
        finally:
            self._receiving.set()
            try:
                if not self._source.inherited:
                    await self._runtime.finish(self._drain)
            finally:
                self._handling.set()  # a cancellation ends the grace period

    async def _drain(self) -> None:
        await self.api.process.transport.settle(self._unused, 1.5)
        limit = math.inf  # a task that its event loop cancels before its start never ends its job
        while self._running and monotonic() < limit:
            if self._ending.is_set():
                limit = min(limit, monotonic() + 2 * EXIT_TIME)
            await self._pause()
        self._ending.set()

    async def _pause(self) -> None:
        await self._runtime.wait(self._freed, TICK)
        self._freed.clear()
        self.api.process.transport.sweep()

    def _stopping(self) -> bool:
        return bool((self.stop and self.stop.is_set()) or self._receiving.is_set() or self.api.closed or self._source.inherited)

    async def _shut_down(self) -> None:
        try:
            while not self._stopping():
                await self._runtime.wait(self._receiving, TICK)
            # A closed client cannot acknowledge or renew a job, so the handlers get no more grace.
            end = monotonic() + self.grace
            while not (self.api.closed or self._handling.is_set()) and (left := end - monotonic()) > 0:
                await self._runtime.wait(self._handling, min(left, TICK))
            self._handling.set()
            await self._runtime.wait(self._ending, 2 * EXIT_TIME)
        finally:
            self._ending.set()

    def _isolation(self, attempt: int) -> float:
        """How long a suspect keeps other suspects out. A last attempt must not fail through another job's crash."""
        if 0 < self.max_attempts <= attempt:
            return math.inf
        return max(self.visibility, SHORTEST_ISOLATION) * 2.0 ** min(max(attempt - 3, 0), 64)

    async def _receive_all(self) -> None:
        accepted, denied_since = False, math.inf
        while not self._stopping():
            try:
                if await self._poll():
                    accepted, denied_since = True, math.inf
                else:
                    await self._pause()
            except TrivetError as error:
                if self._stopping():
                    return
                denied = error.code in ("unauthenticated", "permission_denied")
                denied_since = min(denied_since, monotonic()) if denied else math.inf
                refused = not accepted and (denied or error.code in ("bad_request", "bad_key"))
                if refused or monotonic() - denied_since > DENIED_FOR:
                    raise
                log.warning("queue %s: receiving jobs failed; retrying: %s", self.queue, error)
                await self._runtime.wait(self._receiving, 0.5)

    @contextlib.contextmanager
    def _turn_to_receive(self, leaving: Job | None = None) -> Iterator[dict[str, Any] | None]:
        """Gives the fields of a receive, or None if no slot is free or another receive is in flight. One suspect runs at a time."""
        if not self._polling.acquire(blocking=False):
            yield None
            return
        try:
            with self._mutex:
                suspect, free = self._suspect, (1 if self.ordered else self.concurrency) - len(self._slots) + (leaving in self._slots)
            skip = suspect is not None and monotonic() - suspect._received <= self._isolation(suspect.attempt)
            wanted = present(limit=min(free, 100), visibility=duration(self.visibility), max_attempts=self.max_attempts or None)
            yield wanted | present(ordered=self.ordered or None, skip_suspects=skip or None) if free > 0 else None
        finally:
            self._polling.release()

    async def _poll(self) -> bool:
        """Starts the next jobs, and reports whether it could ask for any. A shutdown lets it run to its end, because jobs may be on their way."""
        with self._turn_to_receive() as wanted:
            if not wanted:
                return False
            wait, path, since = 0.2 if "skip_suspects" in wanted else 1, f"{self._source.path}/receive", monotonic()
            query, body = {"values": "json"}, wanted | {"wait": duration(wait)}
            response = await self.api.send("POST", path, query, body, wait=wait, timeout=5, repeatable=True, unused=self._unused)
            for job in self._jobs(response):
                self._start(job, since)
            return True

    async def _acknowledge(self, job: Job) -> None:
        """Unless another receive is in flight, the same commit receives the next jobs, which start once the acknowledgment has ended."""
        with self._turn_to_receive(job) as wanted:
            if wanted and not self._stopping():
                since, pending = monotonic(), self.api.process.pending
                try:
                    pending.add(job)
                    error, received = await job._done_and_receive(wanted)
                    with self._mutex:
                        self._slots.discard(job)
                    for following in (self.job_type(self._source, raw) for raw in received):
                        if self.api.closed:  # it could not be acknowledged
                            await following._release(refund=True, cleanup=True)
                        else:
                            self._start(following, since)
                finally:
                    pending.discard(job)
                if error:
                    raise error
                return
        await job._done(())

    def _jobs(self, response: Response) -> list[Job]:
        return [self.job_type(self._source, raw) for raw in self.api.decode(response.content)["jobs"]]

    def _unused(self, response: Response) -> None:
        """Returns the jobs of a receive that was canceled or lost a race. One that waits has no identity, so each attempt takes other jobs."""

        async def refund() -> None:
            try:
                for job in jobs:
                    await job._release(refund=True)
            finally:
                self._forget(jobs[0], None)

        if jobs := self._jobs(response):
            self._spawn(jobs[0], None, refund)

    def _start(self, job: Job, since: float) -> None:
        group, predecessor = "" if self.ordered else job.group, None

        async def run() -> None:
            try:
                await self._process(job, since, group is not None, predecessor)
            finally:
                self._forget(job, group)

        with self._mutex:
            self._slots.add(job)
            if job._is_suspect:
                self._suspect = job
            if group is not None:
                predecessor, self._groups[group] = self._groups.get(group), job
        self._spawn(job, group, run)

    def _spawn(self, job: Job, group: str | None, function: Background) -> None:
        with self._mutex:
            self._running.add(job)
        try:
            self._runtime.spawn(function)
        except RuntimeError as error:
            log.warning("queue %s: job %s got no thread, and waits for its visibility timeout: %s", self.queue, job.id, error)
            self._forget(job, group)

    def _forget(self, job: Job, group: str | None) -> None:
        job._finished.set()
        with self._mutex:
            self._running.remove(job)
            if group is not None and self._groups.get(group) is job:
                del self._groups[group]
            if self._suspect is job:
                self._suspect = None
        self._free_slot(job)

    def _free_slot(self, job: Job) -> None:
        with self._mutex:
            self._slots.discard(job)
        self._freed.set()

    async def _process(self, job: Job, since: float, exclusive: bool, predecessor: Job | None) -> None:
        """Runs a job and commits its outcome. The handler of its group's previous job may still run, although that job is gone."""
        with contextlib.suppress(TrivetError):
            overdue = job._overdue if exclusive else lambda _: None
            await keep_alive(self._runtime, self.visibility, since, job._extend, job._finished, job._interrupt, overdue)
            if predecessor and not await self._runtime.wait(predecessor._finished, EXIT_TIME):
                self._free_slot(job)  # so that other groups proceed
                await self._runtime.wait(predecessor._finished)
                with self._mutex:
                    self._slots.add(job)
            if not (self._stopping() or job.canceled.is_set()):
                return await self._attempt(job, exclusive)
        await job._release(refund=True)
        if predecessor:  # the group's next job waits only for this one
            self._free_slot(job)
            await self._runtime.wait(predecessor._finished)

    async def _attempt(self, job: Job, exclusive: bool) -> None:
        error = await self._handle(job, exclusive)
        if self._source.inherited:
            return
        if error is None and not job._ended:
            try:
                await self._acknowledge(job)
            except TrivetError as failure:
                error = failure
        if error is None:
            return
        log.warning("queue %s: attempt %d of job %s failed", self.queue, job.attempt, job.id, exc_info=error)
        if job._ended:
            return
        text = f"{type(error).__name__}: {error}"[:1024].encode(errors="replace").decode()
        if (job._interrupted and not job._delayed) or has_code(error, "job_lost"):
            await job._release(refund=True)  # if the job was deleted, this frees its group
        elif isinstance(error, PermanentError) or 0 < self.max_attempts <= job.attempt:
            await job._release(error=text, dead=True)
        else:
            delay = min(self.backoff * 2 ** min(job.attempt - 1, 64), self.max_backoff) * random.uniform(1, 1.25)
            await job._release(error=text, delay=duration(delay or None))

    async def _handle(self, job: Job, exclusive: bool) -> BaseException | None:
        """Returns the handler's error, and gives up on a handler that ignores its cancellation."""
        errors: list[BaseException] = []
        returned = self._runtime.event()

        async def call() -> None:
            try:
                await self._runtime.result(self.handler(job))
                if job._unawaited:
                    raise TypeError("job.done was not awaited")
            except BaseException as error:
                if self._source.inherited:  # the child is exiting
                    raise
                errors.append(error)
            finally:
                returned.set()

        cancel, limit, canceled = self._runtime.spawn(call), monotonic() + self.job_timeout, math.inf
        while not returned.is_set():
            try:
                if await self._runtime.wait(returned, TICK):
                    break
            except asyncio.CancelledError:  # the event loop is ending, and cancels all tasks: the job is still returned
                self._handling.set()
            if not job.canceled.is_set() and (self._handling.is_set() or monotonic() > limit):
                job._interrupted = self._handling.is_set()
                job.canceled.set()
            if job.canceled.is_set() and canceled == math.inf:
                canceled = monotonic()
                cancel()
            if monotonic() - canceled > EXIT_TIME:
                if not exclusive or self._handling.is_set():
                    errors.append(RuntimeError("the handler ignored its cancellation"))
                    break
                self._free_slot(job)  # its group waits, but no other
        if not errors and job.canceled.is_set() and not job._ended:  # the handler may have returned only because of that
            errors.append(RuntimeError("the job was canceled, and its handler returned without calling job.done"))
        if errors and job._delayed and job._interrupted and not isinstance(errors[0], PermanentError):
            return TimeoutError("the job was not renewed in time, because this process was blocked")
        if errors and job.canceled.is_set() and not job._interrupted and not isinstance(errors[0], PermanentError):
            return TimeoutError(f"timed out after {self.job_timeout} s: {errors[0]}")
        return errors[0] if errors else None
