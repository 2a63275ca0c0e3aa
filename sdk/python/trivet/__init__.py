"""The Trivet client: failover, exactly-once writes, watches, locks and job workers. Durations are in seconds."""

from ._client import Client
from ._errors import PermanentError, TrivetError
from ._lock import Lock
from ._values import Change, Counter, Deleted, Item, Page, Snapshot, TxnResult, Written
from ._watch import Watch
from ._worker import Job

__all__ = [
    "Change",
    "Client",
    "Counter",
    "Deleted",
    "Item",
    "Job",
    "Lock",
    "Page",
    "PermanentError",
    "Snapshot",
    "TrivetError",
    "TxnResult",
    "Watch",
    "Written",
]
