"""The cluster that a client is bound to."""

from collections.abc import Mapping
from dataclasses import dataclass

# Lower than any revision that a recovery has raised to the wall clock. Lower ones do not show which cluster is later.
MIN_JUMPED_REVISION = 2**48


@dataclass(slots=True)
class _Cluster:
    id: bytes
    ancestors: list[bytes]
    revision: int

    def precedes(self, other: "_Cluster") -> bool:
        if self.id in other.ancestors and other.id not in self.ancestors:
            return True
        related = any(ancestor == self.id or ancestor in self.ancestors for ancestor in other.ancestors)
        return related and other.revision > max(self.revision, MIN_JUMPED_REVISION)


class Timeline:
    """The first response that names a cluster binds it, and only a successor replaces that.

    A successor was recovered or restored from the cluster, or later than it from a common ancestor. Threads and forked
    processes share a timeline, so it has no lock.
    """

    def __init__(self) -> None:
        self._state: dict[str, _Cluster] = {}  # setdefault is atomic, so only one response can bind

    @property
    def id(self) -> bytes:
        """Is empty until a member has reported it."""
        return own.id if (own := self._state.get("own")) else b""

    def accepts(self, cluster: bytes, headers: Mapping[bytes, bytes]) -> bool:
        """Reports whether a response is from this cluster or from a successor, to which it then moves."""
        ancestors, revision = headers.get(b"trivet-recovered-from"), headers.get(b"trivet-revision", b"")
        seen = _Cluster(
            cluster, ancestors.split(b", ") if ancestors else [], int(revision) if revision.isdigit() else 0
        )
        own = self._state.setdefault("own", seen)
        if own.id == cluster:
            own.ancestors = seen.ancestors or own.ancestors  # a restore can extend them at any time
            own.revision = max(own.revision, seen.revision)
        elif own.precedes(seen):
            self._state["own"] = seen
        else:
            return False
        return True
