"""Query a Prometheus server for the usage of volumes, nodes, pods and etcd."""

from __future__ import annotations

import base64
import os
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import unquote, urlencode, urlsplit
from urllib.request import HTTPRedirectHandler, Request, build_opener

from meshlab.model.errors import InputError, LiveError
from meshlab.model.reading import JSON, beyond, parse_json
from meshlab.planning.progress import Progress, Steps
from meshlab.planning.usage.series import Series, from_result

TOKEN_VARIABLE = "MESHLAB_PROMETHEUS_TOKEN"
TIMEOUT_S = 120.0
_POINTS = 720
_POINTS_PER_REQUEST = 120
_CLAIM = "namespace, persistentvolumeclaim"
_NODE = "instance, node, nodename"
_MOUNT = f"{_NODE}, device, mountpoint"
_DISKS = '{fstype=~"xfs|ext.|btrfs|zfs",mountpoint!~"/var/lib/kubelet/.+|/system/.+"}'
_PODS = '{container!="",container!="POD",pod!=""}'
QUERIES = {
    **{
        metric: f"{how} by ({labels}) ({how}_over_time({metric}{selector}[STEP]))"
        for metric, how, labels, selector in (
            ("kubelet_volume_stats_used_bytes", "max", _CLAIM, ""),
            ("kubelet_volume_stats_capacity_bytes", "max", _CLAIM, ""),
            ("node_filesystem_avail_bytes", "min", _MOUNT, _DISKS),
            ("node_filesystem_size_bytes", "min", _MOUNT, _DISKS),
            ("node_memory_MemAvailable_bytes", "min", _NODE, ""),
            ("node_memory_MemTotal_bytes", "min", _NODE, ""),
            ("etcd_mvcc_db_total_size_in_bytes", "max", "", ""),
            ("etcd_server_quota_backend_bytes", "min", "", ""),
            ("apiserver_storage_size_bytes", "max", "", ""),
        )
    },
    "container_memory_working_set_bytes": "sum by (namespace, pod) (max by (namespace, pod, container) "
    f"(max_over_time(container_memory_working_set_bytes{_PODS}[STEP])))",
    "pod cpu cores": "sum by (namespace, pod) (max by (namespace, pod, container) "
    f"(rate(container_cpu_usage_seconds_total{_PODS}[STEP])))",
    "node cpu cores": f'sum by ({_NODE}) (rate(node_cpu_seconds_total{{mode!~"idle|iowait|steal"}}[STEP]))',
}
"""PromQL by the name that its result gets."""


class _NoRedirects(HTTPRedirectHandler):
    """A redirect would carry the credentials to another server."""

    def redirect_request(self, *args: object, **kwargs: object) -> None:
        return None


def query_usage(url: str, end: float, history: float, progress: Progress | None = None) -> list[Series]:
    """Run `QUERIES` over the `history` seconds before the Unix time `end`.

    Credentials are taken from the URL (basic authentication) or from ``MESHLAB_PROMETHEUS_TOKEN`` (bearer token).

    Raises
    ------
    InputError
        The URL is invalid, or the server has none of the metrics.
    LiveError
        The server cannot be reached or refuses a query.
    """
    base, headers = _endpoint(url)
    step = 3_600 * max(1, round(history / 3_600 / _POINTS))
    points = range(int(end) - int(history // step) * step, int(end) + 1, step)
    parts = [points[i : i + _POINTS_PER_REQUEST] for i in range(0, len(points), _POINTS_PER_REQUEST)]
    steps = Steps(len(QUERIES), progress)
    found: list[Series] = []
    for name, query in QUERIES.items():
        steps.begin(name)
        for part in parts:
            form = {
                "query": query.replace("STEP", f"{step}s"),
                "start": part[0],
                "end": part[-1],
                "step": step,
            }
            found += from_result(_get(base, urlencode(form), headers), base, name)
    steps.end()
    if not found:
        message = f"no usage metrics in the {history / 86_400:.3g} days queried"
        raise InputError.single(base, message, "it must scrape the kubelet, node_exporter or etcd")
    return found


def _endpoint(url: str) -> tuple[str, dict[str, str]]:
    """Return the base URL without credentials, and the request headers. Errors never quote the URL."""
    try:
        parts = urlsplit(url.strip())
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except (ValueError, AttributeError):
        valid = False
    if not valid or "@" in parts.path + parts.query + parts.fragment:
        raise InputError.single("prometheus", "invalid URL", "use the form http://localhost:9090")
    path = parts.path.partition("/api/v1/query")[0].rstrip("/").removesuffix("/graph").removesuffix("/query")
    headers = {}
    if parts.username:
        pair = unquote(f"{parts.username}:{parts.password or ''}").encode()
        headers["Authorization"] = f"Basic {base64.b64encode(pair).decode()}"
    elif token := os.environ.get(TOKEN_VARIABLE, "").strip():
        headers["Authorization"] = f"Bearer {token}"
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{path}", headers


def _get(base: str, form: str, headers: dict[str, str]) -> object:
    limit = int(JSON.raised().size)
    try:
        request = Request(f"{base}/api/v1/query_range?{form}", headers=headers)
        with build_opener(_NoRedirects).open(request, timeout=TIMEOUT_S) as response:
            body = response.read(limit + 1)
    except HTTPError as error:
        error.close()
        hints = dict.fromkeys((401, 403), f"set {TOKEN_VARIABLE}, or put user:password@ in the URL")
        hints |= dict.fromkeys((422, 503), "the query may exceed the server's limits; use a shorter history")
        hint = hints.get(error.code, "check that this is the base URL of the Prometheus API")
        raise LiveError(f"Prometheus at {base} returned HTTP {error.code}; {hint}") from None
    except OSError as error:
        raise LiveError(f"cannot reach Prometheus at {base}: {getattr(error, 'reason', error)}") from None
    except (HTTPException, ValueError):  # their messages may quote a header
        raise LiveError(f"the request to {base} failed; check the URL and {TOKEN_VARIABLE}") from None
    if len(body) > limit:
        raise beyond(base, "a query result exceeds the size limit", "size")
    if not body.lstrip().startswith(b"{"):
        raise LiveError(f"{base} did not return JSON; check that this is the base URL of the Prometheus API")
    return parse_json(body.decode(errors="replace"), base)
