"""The cluster that a client is bound to, and the highest revision that the client has seen of it."""

from collections.abc import Mapping
from dataclasses import dataclass, field

# Lower than any revision that a recovery has raised to the wall clock. Lower ones do not show which cluster is later.
MIN_JUMPED_REVISION = 2**48


class _Highest:
    """A maximum that needs no lock. With a plain field, a thread could overwrite a higher number that another has just stored."""

    def __init__(self, number: int) -> None:
        self._numbers = {number}  # a number is removed only after a higher one was added

    def get(self) -> int:
        return max(self._numbers.copy())

    def raise_to(self, number: int) -> None:
        numbers = self._numbers
        if number not in numbers:
            numbers.add(number)
            lower = numbers.copy()
            lower.remove(max(lower))
            numbers -= lower


@dataclass(slots=True)
class _Cluster:
    id: bytes
    ancestors: list[bytes]
    revision: _Highest
    successors: dict[bytes, "_Cluster"] = field(default_factory=dict)

    def precedes(self, other: "_Cluster") -> bool:
        if self.id in other.ancestors and other.id not in self.ancestors:
            return True
        related = any(ancestor == self.id or ancestor in self.ancestors for ancestor in other.ancestors)
        return related and other.revision.get() > max(self.revision.get(), MIN_JUMPED_REVISION)


class Timeline:
    """The first response that names a cluster binds it, and only a successor replaces that.

    A successor was recovered or restored from the cluster, or later than it from a common ancestor. Threads and forked
    processes share a timeline, so it has no lock.
    """

    def __init__(self) -> None:
        self._state: dict[str, _Cluster] = {}  # setdefault is atomic, so only one response can bind
        self._unbound = _Cluster(b"", [], _Highest(0))

    @property
    def id(self) -> bytes:
        """Is empty until a member has reported it."""
        return self._state.get("own", self._unbound).id

    @property
    def revision(self) -> int:
        """The highest that the client has seen. It starts again with a successor, which may never reach the former one."""
        return self._state.get("own", self._unbound).revision.get()

    def saw(self, cluster: bytes | None, revision: int) -> None:
        """Notes a revision, unless the client has left its cluster. That is None if a proxy hides it."""
        own = self._state.get("own", self._unbound)
        if not cluster or cluster == own.id:
            own.revision.raise_to(revision)

    def accepts(self, cluster: bytes | None, headers: Mapping[bytes, bytes]) -> bool:
        """Reports whether a response may be from this cluster, or is from a successor, to which it then moves."""
        text = headers.get(b"trivet-revision", b"")
        revision = int(text) if text.isdigit() else 0
        if not cluster:
            self.saw(None, revision)
            return True
        ancestors = listed.split(b", ") if (listed := headers.get(b"trivet-recovered-from")) else []
        state = self._state
        own = state.get("own") or state.setdefault("own", _Cluster(cluster, ancestors, self._unbound.revision))
        if own.id != cluster:
            if not own.precedes(seen := _Cluster(cluster, ancestors, _Highest(revision))):
                return False
            # Threads that find the successor together must agree on one record of it, or one's revision would be lost.
            own = state["own"] = own.successors.setdefault(cluster, seen)
        own.ancestors = ancestors or own.ancestors  # a restore can extend them at any time
        own.revision.raise_to(revision)
        return True
