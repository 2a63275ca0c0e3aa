"""Refuses a write that the function of a transaction makes through the client to what it has read through its `tx`.

The transaction would conflict with that write, and repeat it in every attempt.
"""

from collections.abc import Sequence
from contextvars import ContextVar

from ._api import Api
from ._key_ranges import written_by
from ._tx_state import TxState

RUNNING = ContextVar[tuple[TxState, ...]]("running", default=())
"""The attempts whose functions enclose the running code. A task that a function starts inherits them."""


def refuse_outside_writes(api: Api, ops: Sequence[object]) -> None:
    """Checks operations that a client is about to send. A touch is allowed, because it normally keeps the revision."""
    for state in RUNNING.get():
        if state.api is api:  # another client may belong to another cluster
            state.refuse_outside(written_by(ops, also=()))
