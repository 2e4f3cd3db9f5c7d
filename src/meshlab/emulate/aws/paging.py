"""Pagination of list results, to expose clients that read only the first page.

The emulator fetches complete results and paginates them itself, because moto has its own tokens and returns
only a first page for some calls. Field names come from botocore's ``paginators-1``. AWS may end a page at any
point.
"""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, AwsRequest

MIN_EC2_PAGE_SIZE = 5
"""The smallest ``MaxResults`` that EC2 accepts."""
_UNLIMITED_PAGE_SIZE = 1_000_000
_MAX_TOKENS = 1000
"""The number of pagination tokens that stay valid. Older tokens expire."""
PAGINATED_SERVICES = ("ec2", "resourcegroupstaggingapi")
"""Other services have short results or use moto's pagination."""


@dataclass(frozen=True)
class _PaginationConfig:
    """The names of an operation's result list, page size parameter and token parameter."""

    result_key: str
    limit_key: str
    token_key: str


def remove_pagination(call: AwsRequest) -> AwsRequest:
    """Rewrite a paginated EC2 call to request all results. Return other calls unchanged."""
    config = _find_config(call)
    if config is None or call.service != "ec2":
        return call
    params = {key: value for key, value in call.params.items() if key != config.token_key}
    return replace(call, params={**params, config.limit_key: _UNLIMITED_PAGE_SIZE}, amended=True)


class Paginator:
    """Split results into pages. Later pages come from a snapshot taken with the first page."""

    def __init__(self, default_page_size: int) -> None:
        self._default_page_size = default_page_size
        self._remaining_rows: dict[str, list[Any]] = {}
        """The rows not yet returned, by pagination token."""
        self._token_counter = itertools.count()

    def paginate(self, call: AwsRequest, result: dict[str, Any]) -> dict[str, Any] | None:
        """Return the requested page, or None if the complete result should be sent.

        Raises
        ------
        AwsFault
            The page size or token is invalid.
        """
        config = _find_config(call)
        if config is None:
            return None
        size = int(call.params.get(config.limit_key) or self._default_page_size)
        token = str(call.params.get(config.token_key) or "")
        if call.service == "ec2" and size < MIN_EC2_PAGE_SIZE and config.limit_key in call.params:
            raise AwsFault("InvalidParameterValue", f"Value ( {size} ) for parameter maxResults is invalid.")
        if token and token not in self._remaining_rows:
            error_code = "InvalidNextToken" if call.service == "ec2" else "PaginationTokenExpiredException"
            raise AwsFault(error_code, "The token is not valid.")
        rows = self._remaining_rows[token] if token else result.get(config.result_key) or []
        if not token and len(rows) <= size:
            return None
        page = {**result, config.result_key: rows[:size]}
        if len(rows) > size:
            page[config.token_key] = f"meshlab-page-{next(self._token_counter)}"
            self._remaining_rows[page[config.token_key]] = rows[size:]
            if len(self._remaining_rows) > _MAX_TOKENS:
                del self._remaining_rows[next(iter(self._remaining_rows))]
        return page


def _find_config(call: AwsRequest) -> _PaginationConfig | None:
    """Return a call's pagination config, or None if it is not paginated, as for lookups by ID."""
    if call.service not in PAGINATED_SERVICES or any(key.endswith("Ids") for key in call.params):
        return None
    return _load_configs(call.service).get(call.operation)


@cache
def _load_configs(service: str) -> Mapping[str, _PaginationConfig]:
    """Load a service's pagination configs, keyed by operation."""
    from botocore.loaders import Loader

    paginators = Loader().load_service_model(service, "paginators-1")["pagination"]
    return {
        name: _PaginationConfig(config["result_key"], config["limit_key"], config["input_token"])
        for name, config in paginators.items()
        if isinstance(config["result_key"], str) and "limit_key" in config
    }
