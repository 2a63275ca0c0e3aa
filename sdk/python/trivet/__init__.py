"""The Trivet client: failover, exactly-once writes, watches, locks and job workers. Durations are seconds or a `timedelta`."""

from ._client import AsyncClient, Client
from ._errors import PermanentError, TrivetError
from ._hooks import CallInfo
from ._job import AsyncJob, Job
from ._lock import AsyncLock, Lock
from ._once import Once
from ._tx import AsyncTx, Tx
from ._values import Change, Counter, Deleted, Item, Page, Snapshot, TxnResult, Written
from ._watch import AsyncWatch, Watch
from ._where import Condition

__all__ = [
    "AsyncClient",
    "AsyncJob",
    "AsyncLock",
    "AsyncTx",
    "AsyncWatch",
    "CallInfo",
    "Change",
    "Client",
    "Condition",
    "Counter",
    "Deleted",
    "Item",
    "Job",
    "Lock",
    "Once",
    "Page",
    "PermanentError",
    "Snapshot",
    "TrivetError",
    "Tx",
    "TxnResult",
    "Watch",
    "Written",
]
