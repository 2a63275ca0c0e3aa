"""The only code that differs between `Client` and `AsyncClient`: how to wait, and how to run something in the background.

Everything else is written once, as coroutines over nonblocking sockets. With `THREADS` they never suspend, so `run` completes one in
the calling thread. Functions of the standard library are looked up at each use, because gevent may patch them after this import.
"""

import asyncio
import functools
import inspect
import select
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar

T = TypeVar("T")
P = ParamSpec("P")
E = TypeVar("E", threading.Event, asyncio.Event)
Background = Callable[[], Coroutine[Any, Any, object]]
Interest = tuple[int, bool]  # a file descriptor, and whether to wait until it is writable instead of readable

TICK = 0.1  # how often a waiting call looks at its member, and whether it should stop
LONGEST = 30 * 86400.0  # stands for a wait without limit, which timers refuse
# Set while a lock or a job is renewed. Its holder must learn of a loss on time, so nothing may block past a deadline.
RENEWING = ContextVar("renewing", default=False)


class Flag(Protocol):
    """An event of any library."""

    def is_set(self) -> bool: ...


class Bell(Protocol):
    """Wakes the thread or task that created it, once, when it is rung or at its timeout. Only its own loop may wake a task. It must be closed."""

    def ring(self) -> None: ...
    def wait(self) -> Awaitable[None]: ...
    def close(self) -> None: ...


class Runtime(Protocol[E]):
    has_turns: bool

    def loop(self) -> asyncio.AbstractEventLoop | None: ...
    def event(self) -> E: ...
    def bell(self, timeout: float) -> Bell: ...
    async def sleep(self, seconds: float) -> None: ...

    async def end_turn(self) -> None:
        """Lets the other tasks that are ready run first."""

    async def wait(self, event: E, timeout: float = LONGEST) -> bool:
        """Reports whether the event is set within the timeout."""

    async def poll(self, sockets: Sequence[Interest], timeout: float) -> None:
        """Returns when a socket may be ready, or after the timeout."""

    async def result(self, returned: Any) -> Any:
        """Completes what a function of the user has returned."""

    def spawn(self, function: Background, ended: Callable[[], None] | None = None) -> Callable[[], object]:
        """Starts a thread or a task. The result cancels it, if the runtime can. `ended` runs even if it is canceled before its start."""

    async def gather(self, functions: Sequence[Background]) -> list[BaseException]:
        """Runs one or more functions at once, in the caller's context. Returns their errors when all have ended."""

    async def finish(self, function: Background) -> None:
        """Runs a cleanup, which continues even if its caller is canceled."""

    def may_block(self) -> bool:
        """Reports whether the caller may run a function that no timeout interrupts."""


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call was suspended")


def blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """Returns the blocking form of a method, with the same signature and documentation."""

    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **options: P.kwargs) -> T:
        return run(method(self, *args, **options))

    del call.__wrapped__  # unittest.mock would follow it, and create an AsyncMock
    vars(call)["__signature__"] = inspect.signature(method)
    return call


def like(_: Callable[Concatenate[Any, P], T]) -> Callable[[Callable[..., T]], Callable[Concatenate[Any, P], T]]:
    """Gives a method that passes on its arguments the parameter types of another."""
    return lambda method: method


def _complete(function: Background) -> object:
    return run(function())


class _ThreadBell:
    def __init__(self, timeout: float) -> None:
        self._silent, self._timeout = threading.Lock(), min(max(timeout, 0), LONGEST)
        self._silent.acquire()

    def ring(self) -> None:
        self._silent.release()

    async def wait(self) -> None:
        self._silent.acquire(timeout=self._timeout)

    def close(self) -> None:
        pass


class _Threads:
    has_turns = False

    async def end_turn(self) -> None:
        pass

    def loop(self) -> None:
        return None

    def event(self) -> threading.Event:
        return threading.Event()

    def bell(self, timeout: float) -> Bell:
        return _ThreadBell(timeout)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def wait(self, event: threading.Event, timeout: float = LONGEST) -> bool:
        return event.wait(min(timeout, LONGEST))

    async def poll(self, sockets: Sequence[Interest], timeout: float) -> None:
        if not sockets:
            time.sleep(timeout)
        elif hasattr(select, "poll"):
            poller = select.poll()
            for fd, writing in sockets:
                poller.register(fd, select.POLLOUT if writing else select.POLLIN)
            poller.poll(timeout * 1000)
        else:  # Windows, which reports a failed connect in the third list
            writers = [fd for fd, writing in sockets if writing]
            select.select([fd for fd, writing in sockets if not writing], writers, writers, timeout)

    async def result(self, returned: Any) -> Any:
        if inspect.iscoroutine(returned):
            returned.close()
            raise TypeError("the function returned a coroutine, which nothing runs: use AsyncClient")
        return returned

    def spawn(self, function: Background, ended: Callable[[], None] | None = None) -> Callable[[], object]:
        def main() -> None:
            try:
                run(function())
            finally:
                if ended:
                    ended()

        threading.Thread(target=main, name="trivet", daemon=True).start()
        return lambda: None

    async def gather(self, functions: Sequence[Background]) -> list[BaseException]:
        errors: list[BaseException | None] = []
        with ThreadPoolExecutor(len(functions), "trivet") as threads:
            others = [threads.submit(copy_context().run, _complete, each) for each in functions[1:]]
            try:
                await functions[0]()
            except Exception as error:
                errors.append(error)
        return [error for error in (*errors, *(other.exception() for other in others)) if error is not None]

    async def finish(self, function: Background) -> None:
        await function()

    def may_block(self) -> bool:
        return not RENEWING.get()


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class _Alarm:
    """One timer for the bells that expire together, which makes a burst cheap. It belongs to its loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, when: float) -> None:
        self.loop, self.when = loop, when
        self.futures: set[asyncio.Future[None]] = set()
        self.timer = loop.call_at(when, self._expire)

    def _expire(self) -> None:
        while self.futures:
            _wake(self.futures.pop())


class _TaskBell:
    __slots__ = ("_alarm", "_rung")

    def __init__(self, alarm: _Alarm) -> None:
        self._alarm, self._rung = alarm, alarm.loop.create_future()
        alarm.futures.add(self._rung)

    def ring(self) -> None:
        try:
            _wake(self._rung)
        except RuntimeError:  # the garbage collector is ending the calls of a closed loop
            return

    def wait(self) -> Awaitable[None]:
        return self._rung

    def close(self) -> None:
        self._alarm.futures.discard(self._rung)
        if not self._alarm.futures:
            self._alarm.timer.cancel()


class _Tasks:
    """Sockets are registered only during a wait, so a client is not tied to one event loop."""

    has_turns = True

    def __init__(self) -> None:
        self._running: set[asyncio.Task[object]] = set()  # a loop holds only weak references
        self._alarm: _Alarm | None = None  # the latest

    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def event(self) -> asyncio.Event:
        return asyncio.Event()

    def bell(self, timeout: float) -> Bell:
        loop, alarm, slack = asyncio.get_running_loop(), self._alarm, TICK / 10
        when = loop.time() + min(timeout, LONGEST)
        if not (alarm and alarm.loop is loop and alarm.futures and abs(alarm.when - when) < slack):
            alarm = self._alarm = _Alarm(loop, when)
        return _TaskBell(alarm)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def end_turn(self) -> None:
        await asyncio.sleep(0)

    async def wait(self, event: asyncio.Event, timeout: float = LONGEST) -> bool:
        if not event.is_set():
            waiter = asyncio.create_task(event.wait())
            try:
                await asyncio.wait([waiter], timeout=min(timeout, LONGEST))  # wait_for can swallow a cancellation before Python 3.12
            finally:
                waiter.cancel()
        return event.is_set()

    async def poll(self, sockets: Sequence[Interest], timeout: float) -> None:
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        timer = loop.call_later(timeout, _wake, ready)
        try:
            for fd, writing in sockets:
                (loop.add_writer if writing else loop.add_reader)(fd, _wake, ready)
            await ready
        finally:
            timer.cancel()
            for fd, writing in sockets:
                (loop.remove_writer if writing else loop.remove_reader)(fd)

    async def result(self, returned: Any) -> Any:
        return await returned if inspect.isawaitable(returned) else returned

    def _start(self, function: Background) -> asyncio.Task[object]:
        task = asyncio.create_task(function(), name="trivet")
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def spawn(self, function: Background, ended: Callable[[], None] | None = None) -> Callable[[], object]:
        task = self._start(function)
        if ended:
            task.add_done_callback(lambda _: ended())
        return task.cancel

    async def gather(self, functions: Sequence[Background]) -> list[BaseException]:
        results = await asyncio.gather(*[function() for function in functions], return_exceptions=True)
        return [result for result in results if isinstance(result, BaseException)]

    async def finish(self, function: Background) -> None:
        await asyncio.shield(self._start(function))

    def may_block(self) -> bool:
        return False


THREADS: Runtime[threading.Event] = _Threads()
TASKS: Runtime[asyncio.Event] = _Tasks()
