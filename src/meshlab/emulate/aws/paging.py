"""Pagination of list results, to expose clients that read only the first page.

The emulator fetches complete results and paginates them itself, because moto has its own tokens and returns
only a first page for some calls. Field names come from botocore's ``paginators-1``. AWS may end a page at any
point.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, Call

LEAST = 5
"""The smallest ``MaxResults`` that EC2 accepts."""
_ALL = 1_000_000
_KEPT = 1000
"""The number of pagination tokens that stay valid. Older tokens expire."""
PAGED = ("ec2", "resourcegroupstaggingapi")
"""Other services have short results or use moto's pagination."""


@dataclass(frozen=True)
class _How:
    """The names of an operation's result list, page size parameter and token parameter."""

    rows: str
    size: str
    token: str


def whole(call: Call) -> Call:
    """Rewrite a paginated EC2 call to request all results. Return other calls unchanged."""
    config = _how(call)
    if config is None or call.service != "ec2":
        return call
    params = {key: value for key, value in call.params.items() if key != config.token}
    return replace(call, params={**params, config.size: _ALL}, amended=True)


class Pages:
    """Split results into pages. Later pages come from a snapshot taken with the first page."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._left: dict[str, list[Any]] = {}
        self._number = itertools.count()

    def cut(self, call: Call, result: dict[str, Any]) -> dict[str, Any] | None:
        """Return the requested page, or None if the complete result should be sent.

        Raises
        ------
        AwsFault
            The page size or token is invalid.
        """
        config = _how(call)
        if config is None:
            return None
        size = int(call.params.get(config.size) or self._most)
        token = str(call.params.get(config.token) or "")
        if call.service == "ec2" and size < LEAST and config.size in call.params:
            raise AwsFault("InvalidParameterValue", f"Value ( {size} ) for parameter maxResults is invalid.")
        if token and token not in self._left:
            error_code = "InvalidNextToken" if call.service == "ec2" else "PaginationTokenExpiredException"
            raise AwsFault(error_code, "The token is not valid.")
        rows = self._left[token] if token else result.get(config.rows) or []
        if not token and len(rows) <= size:
            return None
        page = {**result, config.rows: rows[:size]}
        if len(rows) > size:
            page[config.token] = f"meshlab-page-{next(self._number)}"
            self._left[page[config.token]] = rows[size:]
            if len(self._left) > _KEPT:
                del self._left[next(iter(self._left))]
        return page


def _how(call: Call) -> _How | None:
    """Return a call's pagination config, or None if it is not paginated, as for lookups by ID."""
    if call.service not in PAGED or any(key.endswith("Ids") for key in call.params):
        return None
    return _calls(call.service).get(call.operation)


@cache
def _calls(service: str) -> Mapping[str, _How]:
    """Load a service's pagination configs, keyed by operation."""
    from botocore.loaders import Loader

    paginators = Loader().load_service_model(service, "paginators-1")["pagination"]
    return {
        name: _How(config["result_key"], config["limit_key"], config["input_token"])
        for name, config in paginators.items()
        if isinstance(config["result_key"], str) and "limit_key" in config
    }
