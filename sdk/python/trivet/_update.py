"""The updates are transactions whose function gets the values of some keys, and returns their new values."""

import inspect
from collections.abc import Awaitable, Callable, Iterable, Sequence
from types import MethodType
from typing import Any, cast

from ._once import Record
from ._tx_state import TxState
from ._values import present, value_of
from ._writes import Fields, key_field

Change = Callable[[Any], object] | Callable[[Any, Any], object]
"""The function of an update. It takes the old value, and optionally a `Tx`."""


def _passes_on(fn: Callable[..., object]) -> bool:
    """Reports whether a function takes any number of arguments, as a decorator does that passes them on."""
    return any(p.kind is p.VAR_POSITIONAL for p in inspect.signature(fn, follow_wrapped=False).parameters.values())


def _undecorated(fn: Callable[..., object]) -> Callable[..., object]:
    """Returns the outermost function in a stack of decorators that has parameters of its own."""
    if inspect.ismethod(fn):
        return MethodType(_undecorated(fn.__func__), fn.__self__)
    return cast(Callable[..., object], inspect.unwrap(fn, stop=lambda wrapper: not _passes_on(wrapper)))


def _takes_tx(fn: Change) -> bool:
    """Reports whether the function of an update needs a second argument."""
    try:
        parameters = inspect.signature(fn, follow_wrapped=False).parameters.values()
        if any(p.kind is p.VAR_POSITIONAL for p in parameters):
            fn = _undecorated(fn)
            parameters = inspect.signature(fn, follow_wrapped=_passes_on(fn)).parameters.values()
    except ValueError:  # a builtin, such as str
        return False
    return sum(p.default is p.empty and p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD) for p in parameters) == 2


class Update:
    """One call of an update. `one`, `many` and `once` are the bodies of its kinds."""

    def __init__(
        self,
        keys: Iterable[str],
        fn: Change,
        tx_of: Callable[[TxState], object],
        if_new: Fields,
        record: Record | None = None,
    ) -> None:
        if isinstance(keys, str):
            raise TypeError("this update takes a list of keys, not one key")
        self.keys, self._fn, self._tx_of, self._if_new = list(keys), fn, tx_of, if_new
        if len({key_field(key)["key64"] for key in self.keys}) < len(self.keys):
            raise ValueError("the keys of an update must be distinct")
        if record and record.key in self.keys:
            raise ValueError("the record must not be among the updated keys")

    async def one(self, state: TxState) -> object:
        [old], store = await self._read(state, always=True)
        if store([value := await self._call(state, old)]):
            return value
        raise TypeError(
            "the function of update must return the new value, or call tx.delete; a transaction can also leave a key as it is"
        )

    async def many(self, state: TxState) -> object:
        old, store = await self._read(state)
        if store(values := await self._call(state, old)):
            return list(values)
        raise TypeError(
            "the function of update_many must return a list with the new value of each key; to delete a key, call tx.delete"
        )

    async def once(self, state: TxState) -> object:
        old, store = await self._read(state)
        returned = await self._call(state, old)
        valid = isinstance(returned, tuple) and len(returned) in (2, 3)
        values, result, ops = (*returned, ())[:3] if valid else (None, None, ())
        if not isinstance(ops, list | tuple | None):
            raise TypeError("the ops of update_once must be a list")
        state.ops = [*state.ops, *(ops or ())]
        if store(values):
            return result
        raise TypeError(
            "the function of update_once must return (values, result), with the new value of each key; "
            "to delete a key, call tx.delete"
        )

    def _call(self, state: TxState, old: object) -> Awaitable[Any]:
        arguments = (old, self._tx_of(state)) if _takes_tx(self._fn) else (old,)
        return state.api.runtime.result(self._fn(*arguments))

    async def _read(self, state: TxState, always: bool = False) -> tuple[list[Any], Callable[[Sequence[object]], bool]]:
        """Returns the values of the keys, and a function that puts their new values and reports whether those are valid.

        That function skips a key whose value is unchanged, unless it is to put `always` and `tx` has not written the key.
        A value may be None if its key would be skipped for having none, or if `tx` has written the key.
        """

        def store(values: Sequence[object]) -> bool:
            if not isinstance(values, list | tuple) or len(values) != len(self.keys):
                return False
            for key, value in zip(self.keys, values, strict=True):
                old, put = state.stored[key], always and not state.writes(key)
                if value is None:
                    if put or (old and value_of(old) is not None and not state.writes(key)):
                        return False
                    continue
                value64, own = state.encode(value), state.buffered(key)
                if own and own.get("value64") == value64:
                    continue
                if not put and old and value64 == state.encode(value_of(old)):
                    continue
                if own or state.in_ops(key, also=()):
                    raise TypeError(
                        f"the function of an update has written {key!r} through its tx, and also returned a new value "
                        "for it: return None for that key"
                    )
                # An existing key keeps its TTL, and stays evictable.
                kept = present(keep_lease=True, evictable=old.get("evictable")) if old else self._if_new
                state.write({"op": "put", **key_field(key), "value64": value64, **kept}, key)
            return True

        return [item and item.value for item in await state.get_many(self.keys)], store
