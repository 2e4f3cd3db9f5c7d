"""The client for Prometheus and compatible servers: Thanos, Mimir and VictoriaMetrics."""

import base64
import copy
import json
import os
import re
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, quote_plus, unquote, urlencode, urlsplit

from meshlab.base.errors import InputError
from meshlab.base.masking.vocabulary import CREDENTIAL_WORD_PATTERN
from meshlab.base.parsing import JSON_LIMITS, make_limit_error, parse_json
from meshlab.prometheus.selector import parse_selector, restrict, selector_text
from meshlab.prometheus.services import ServiceAddress
from meshlab.prometheus.transport import PrometheusError, Transport, direct_get

TOKEN_VARIABLE = "MESHLAB_PROMETHEUS_TOKEN"
TIMEOUT_S = 120.0
_QUERY_PARAMETER_PATTERN = re.compile(r"query|start|end|step|time|g\d+\..*")
"""Matches the parameters to discard from a pasted API or web UI URL, because they describe that URL's query."""
_BASE_URL_HINT = "check that this is the base URL of the Prometheus API"


class QueryResult(NamedTuple):
    """The ``data.result`` of a response, and its warnings, which can mean that data is missing."""

    series: list[dict[str, Any]]
    warnings: tuple[str, ...]


class Prometheus:
    """A Prometheus-compatible server. Pass it as ``prometheus=`` wherever a URL is accepted.

    Parameters
    ----------
    url
        The base URL. Its parameters are sent with every query, and ``user:password@`` is basic authentication.
        `meshlab.connect` also accepts ``namespace/service:port``, and discovers the Service if `url` is empty.
    selector
        Label matchers that choose one cluster on a shared server: ``'cluster="prod"'`` or a dict.
    headers
        Additional HTTP headers, such as Mimir's ``X-Scope-OrgID``.
    token
        A bearer token. The default for a URL is ``MESHLAB_PROMETHEUS_TOKEN``.

    Raises
    ------
    InputError
        An argument is invalid. Errors never quote credentials.

    Examples
    --------
    >>> Prometheus("https://mimir.example/prometheus", selector="cluster=prod", headers={"X-Scope-OrgID": "ops"})
    Prometheus('https://mimir.example/prometheus', selector='cluster="prod"')
    """

    def __init__(
        self,
        url: str = "",
        *,
        selector: str | Mapping[str, str] = "",
        headers: Mapping[str, str] | None = None,
        token: str = "",
    ) -> None:
        if not isinstance(url, str):
            raise InputError.single("prometheus", f"must be a URL, got {type(url).__name__}")
        self.selector = parse_selector(selector)
        self.service = ServiceAddress.parse(url.strip())
        self.url = ""
        # The URL's query parameters, which are sent with every request.
        self._parameters: list[tuple[str, str]] = []
        # Stored only so that `_redact` can remove it from messages.
        self._password = ""
        # None without a URL, until `with_proxy` supplies a connection.
        self._transport: Transport | None = None
        self._headers = _validate_headers(headers or {})
        if token:
            self._authorize(f"Bearer {token.strip()}")
        if url and not self.service:
            self._use_url(url.strip())
        elif "Authorization" in self._headers:
            message = "credentials cannot be sent through the API server's service proxy"
            raise InputError.single("prometheus", message, "use the server's URL")

    def _use_url(self, url: str) -> None:
        try:
            parsed_url = urlsplit(url)
            is_valid = parsed_url.scheme in ("http", "https") and parsed_url.hostname and parsed_url.port != 0
        except ValueError:
            is_valid = False
        # An @ after the host indicates a password with an unescaped /, ? or #.
        if not is_valid or "@" in parsed_url.path + parsed_url.query + parsed_url.fragment:
            hint = "use the form http://localhost:9090 or namespace/service:port"
            raise InputError.single("prometheus", "invalid URL", hint)
        path = parsed_url.path.partition("/api/v1/query")[0].rstrip("/")
        path = path.removesuffix("/graph").removesuffix("/query")
        self.url = f"{parsed_url.scheme}://{parsed_url.netloc.rpartition('@')[2]}{path}"
        self._transport = direct_get
        parameters = parse_qsl(parsed_url.query, keep_blank_values=True)
        self._parameters = [pair for pair in parameters if not _QUERY_PARAMETER_PATTERN.fullmatch(pair[0])]
        if parsed_url.username:
            self._password = unquote(parsed_url.password or "")
            pair = f"{unquote(parsed_url.username)}:{self._password}"
            self._authorize(f"Basic {base64.b64encode(pair.encode()).decode()}")
        elif token := os.environ.get(TOKEN_VARIABLE, "").strip():
            self._authorize(f"Bearer {token}")

    def _authorize(self, value: str) -> None:
        if "Authorization" not in self._headers:
            self._headers |= _validate_headers({"Authorization": value})

    @classmethod
    def coerce(cls, server: str | Prometheus) -> Prometheus:
        """Return the client for a ``prometheus=`` argument."""
        return server if isinstance(server, Prometheus) else cls(server)

    @property
    def address(self) -> str:
        """The URL without credentials and parameters, or the Service."""
        return str(self.service or self.url)

    def __repr__(self) -> str:
        selector = f", selector={selector_text(self.selector)!r}" if self.selector else ""
        return f"Prometheus({self.address!r}{selector})"

    def with_selector(self, selector: str | Mapping[str, str]) -> Prometheus:
        """Return a client whose queries also have these label matchers."""
        client = copy.copy(self)
        client.selector = tuple(dict.fromkeys((*self.selector, *parse_selector(selector))))
        return client

    def with_proxy(self, service: ServiceAddress, transport: Transport) -> Prometheus:
        """Return a client that queries a Service. `transport` sends requests to the Kubernetes API server."""
        client = copy.copy(self)
        client.service = service
        client._transport = transport
        return client

    def query_range(
        self, query: str, start: float, end: float, step_s: float, *, timeout_s: float = TIMEOUT_S
    ) -> QueryResult:
        """Run a range query between two Unix times. The selector is added to each ``{}`` in the query.

        Raises
        ------
        InputError
            There is no URL or cluster connection, the selector cannot be applied, or the result is too large.
        PrometheusError
            The server cannot be reached or refuses the query.
        """
        if self._transport is None:
            hint = "only meshlab.connect() and `meshlab init --from-cluster` can reach a Service"
            raise InputError.single("prometheus", "a URL is required here", hint)
        if self.selector and "{" not in query:
            raise InputError.single("query", "the selector cannot be applied", "write each metric as name{}")
        form = {
            "query": restrict(query, self.selector),
            "start": f"{start:.3f}",
            "end": f"{end:.3f}",
            "step": f"{step_s:.12g}",
        }
        base = self.service.proxy_path if self.service else self.url
        url = f"{base}/api/v1/query_range?{urlencode([*form.items(), *self._parameters])}"
        try:
            status, body = self._transport(url, {"Accept-Encoding": "gzip", **self._headers}, timeout_s)
        except OSError as error:
            reason = self._redact(getattr(error, "reason", None) or error)
            raise PrometheusError(f"cannot reach Prometheus at {self.address}: {reason}") from None
        if len(body) > JSON_LIMITS.with_env_overrides().size:
            raise make_limit_error(self.address, "a query result exceeds the size limit", "size")
        text = body.decode(errors="replace").strip()
        if status != 200:
            raise self._build_error(status, text)
        return self._parse_result(text)

    def _parse_result(self, text: str) -> QueryResult:
        document = parse_json(text, self.address) if text.startswith("{") else {}
        if document.get("status") == "error":
            raise self._build_error(200, text)
        data = document.get("data")
        series = (data.get("result") or []) if isinstance(data, dict) else None
        if not isinstance(series, list) or not all(map(_is_series, series)):
            raise PrometheusError(f"{self.address} did not return a query result; {_BASE_URL_HINT}", 200)
        return QueryResult(series, tuple(map(self._redact, response_warnings(document))))

    def _build_error(self, status: int, text: str) -> PrometheusError:
        try:
            document = dict(json.loads(text))
        except ValueError, TypeError, RecursionError:
            document = {"error": "" if text.startswith("<") else text}
        reason = self._redact(document.get("error") or document.get("message") or "")
        hint = self._hint(status, reason)
        if self.service and document.get("kind") == "Status":  # the API server's own response
            hint = "check the Service and its endpoints"
            if status == 403:
                reason = "the service proxy is denied"
                hint = (
                    f"to allow it, bind this Role: kubectl -n {self.service.namespace} create role meshlab-prometheus "
                    f"--verb=get --resource=services/proxy --resource-name={self.service.resource_name}"
                )
        detail = f" ({reason})" if reason else ""
        return PrometheusError(f"Prometheus at {self.address}: HTTP {status}{detail}; {hint}", status)

    def _hint(self, status: int, reason: str) -> str:
        if "no org id" in reason:
            return "name the tenant with --prometheus-header 'X-Scope-OrgID: TENANT' (Python: headers=)"
        if status in (401, 403):
            return f"use a URL with user:password@, or a URL and {TOKEN_VARIABLE}"
        if status in (422, 503):
            return "the query may exceed the server's limits; use a shorter period"
        if status == 400:
            return "check the selector and the URL parameters"
        return _BASE_URL_HINT

    def _redact(self, message: object) -> str:
        """Return a server's message on one line, without the credentials that it may have echoed."""
        text = str(message)
        request_fields = (*self._headers.items(), *self._parameters)
        secrets = [
            value.rpartition(" ")[2] for name, value in request_fields if CREDENTIAL_WORD_PATTERN.search(name)
        ]
        for secret in filter(None, (*secrets, self._password)):
            text = text.replace(secret, "***").replace(quote_plus(secret), "***")
        return " ".join(text.split())[:300]


def response_warnings(document: object) -> list[str]:
    """Return the warnings of a decoded response. VictoriaMetrics sets ``isPartial`` instead."""
    if not isinstance(document, dict):
        return []
    raw_warnings = document.get("warnings")
    warnings = [str(warning) for warning in raw_warnings] if isinstance(raw_warnings, list) else []
    if document.get("isPartial") is True:
        warnings.append("the response is partial")
    return warnings


def _is_series(entry: object) -> bool:
    labels = entry.get("metric") if isinstance(entry, dict) else None
    return isinstance(labels, dict) and all(isinstance(value, str) for value in labels.values())


def _validate_headers(headers: Mapping[str, str]) -> dict[str, str]:
    hint = "use a name and a single line of ASCII text, as in {'X-Scope-OrgID': 'tenant'}"
    if not isinstance(headers, Mapping):
        raise InputError.single("prometheus", "headers must be a dict", hint)
    normalized_headers = {str(name).strip().title(): str(value).strip() for name, value in headers.items()}
    for name, value in normalized_headers.items():
        if not re.fullmatch(r"[A-Za-z0-9_-]+", name) or not (value.isascii() and value.isprintable()):
            raise InputError.single("prometheus", "invalid header or token", hint)
    return normalized_headers
