"""Long answers in pages, as AWS gives them: a client that reads one page only misses the rest.

The layer alone makes pages, of whole listings: the backend has tokens of its own, and for some calls only a first page.
Source: botocore's ``paginators-1``, which say what each call lists. AWS may end a page where it likes.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, Call

LEAST = 5
"""The smallest ``MaxResults`` that EC2 takes."""
_ALL = 1_000_000
_KEPT = 1000
"""How many listings may be read at once; who goes on with an older one begins anew."""
PAGED = ("ec2", "resourcegroupstaggingapi")
"""The services whose pages are made here; the others' listings are short, or moto's with its own tokens."""


@dataclass(frozen=True)
class _How:
    """How a call lists: the key of its rows, and its parameters for the size of a page and for going on."""

    rows: str
    size: str
    token: str


def whole(call: Call) -> Call:
    """Gives the call by which the backend lists everything at once; most calls as they are."""
    how = _how(call)
    if how is None or call.service != "ec2":
        return call
    asked = {key: value for key, value in call.params.items() if key != how.token}
    return replace(call, params={**asked, how.size: _ALL}, amended=True)


class Pages:
    """The listings that somebody reads page after page; each stays as it was when its first page was given.

    Parameters
    ----------
    most
        How many things are on a page where the call does not say.
    """

    def __init__(self, most: int) -> None:
        self._most = most
        self._left: dict[str, list[Any]] = {}
        self._number = itertools.count()

    def cut(self, call: Call, result: dict[str, Any]) -> dict[str, Any] | None:
        """Gives the page of a result that a call asks for; None where the whole result is the answer.

        Raises
        ------
        AwsFault
            The size or the token is none that the service takes.
        """
        how = _how(call)
        if how is None:
            return None
        size = int(call.params.get(how.size) or self._most)
        token = str(call.params.get(how.token) or "")
        if call.service == "ec2" and size < LEAST and how.size in call.params:
            raise AwsFault("InvalidParameterValue", f"Value ( {size} ) for parameter maxResults is invalid.")
        if token and token not in self._left:
            refusal = "InvalidNextToken" if call.service == "ec2" else "PaginationTokenExpiredException"
            raise AwsFault(refusal, "The token is not valid.")
        rows = self._left[token] if token else result.get(how.rows) or []
        if not token and len(rows) <= size:
            return None
        page = {**result, how.rows: rows[:size]}
        if len(rows) > size:
            page[how.token] = f"meshlab-page-{next(self._number)}"
            self._left[page[how.token]] = rows[size:]
            if len(self._left) > _KEPT:
                del self._left[next(iter(self._left))]
        return page


def _how(call: Call) -> _How | None:
    """How a call lists in pages; None where the answer is whole, as it is for objects that are named."""
    if call.service not in PAGED or any(key.endswith("Ids") for key in call.params):
        return None
    return _calls(call.service).get(call.operation)


@cache
def _calls(service: str) -> Mapping[str, _How]:
    """How each call of a service that has pages lists, by the call's name."""
    from botocore.loaders import Loader

    known = Loader().load_service_model(service, "paginators-1")["pagination"]
    return {
        name: _How(how["result_key"], how["limit_key"], how["input_token"])
        for name, how in known.items()
        if isinstance(how["result_key"], str) and "limit_key" in how
    }
