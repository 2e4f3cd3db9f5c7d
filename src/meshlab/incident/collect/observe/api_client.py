"""The Kubernetes API asked through every endpoint at once if need be, with deadlines, for an observer's questions.

An ordinary client waits long on a silent endpoint before it tries the next. An observer must not: it would
take its own client's patience for an outage. So a question that one endpoint has not answered within
`HEDGE_S` is put to the next as well, and the first answer counts; all questions are safe to ask twice. Where all
answers are slow it waits longer: asking thrice would make a busy API busier.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from itertools import chain
from time import monotonic
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from meshlab.incident.collect.observe.probes import NoPath, Silent
from meshlab.live.errors import NoWay
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.kubernetes_transport import create_pool, decode_object, encode_body, send_request
from meshlab.live.secret import Secret
from meshlab.model import InputError

if TYPE_CHECKING:
    from urllib3 import PoolManager

HEDGE_S = 0.6
USUALS, RECENT = 4.0, 0.2
"""A question is put to the next only after so many usual waits; the share by which each answer moves what is usual."""
PATIENCE_S = 4.0
THREADS = 48
PORT = 6443
NOBODY_BEHIND = (502, b"proxy error")
"""How Omni says that no API server answers it (v1.10.4 ``internal/backend/k8sproxy/proxy.go``)."""


def hedge_after(usual_s: float, patience_s: float) -> float:
    """Gives the seconds after which the next endpoint is asked too: so soon that it has half the time to answer."""
    return max(HEDGE_S, min(USUALS * usual_s, patience_s / 2))


@dataclass(frozen=True)
class Reply:
    """An answer of the API: who gave it, its status, its body."""

    endpoint: str
    status: int
    body: bytes

    @property
    def data(self) -> dict[str, Any]:
        """The body as a JSON object; empty where it is none."""
        return decode_object(self.body)

    @property
    def of_api(self) -> bool:
        """Whether the API speaks for itself here (a Status object), and not a pod behind its proxy."""
        return self.data.get("kind") == "Status" and "apiVersion" in self.data

    @property
    def message(self) -> str:
        """What it says went wrong."""
        return str(self.data.get("message") or f"HTTP {self.status}")[:300]


class _Endpoint:
    """One API server: where it is reached now, and the connections to it; or a relay that asks whichever it finds."""

    def __init__(
        self, host: str, port: int, dial: Callable[[str], str], pool: PoolManager, relay: str = ""
    ) -> None:
        self._relay = relay
        self._host = host
        self._port = port
        self._dial = dial
        self._pool = pool
        self._looking = threading.Lock()
        self._address = host
        self.no_way = ""
        self._look()

    def _look(self) -> None:
        """Finds where it is reached now."""
        with self._looking:
            try:
                self._address = self._dial(self._host)
                self.no_way = ""
            except NoWay as error:
                self.no_way = str(error)

    def _look_again(self) -> None:
        """Has that done beside the questions: a cloud or an SSH host may take its time, and be the one that is away."""
        if not self._looking.locked():
            threading.Thread(target=self._look, name=f"look-for-{self._host}", daemon=True).start()

    def request(
        self, method: str, path: str, body: bytes | None, content_type: str, headers: Mapping[str, str]
    ) -> tuple[int, bytes]:
        """Gives status and body of its answer.

        Raises
        ------
        Silent
            It gave none in time.
        NoPath
            It was not asked: no way leads to it.
        """
        import urllib3

        if self.no_way:
            self._look_again()
            raise NoPath(self.no_way)
        url = f"https://{self._address}:{self._port}{path}"
        try:
            answer = send_request(self._pool, method, url, headers, body, content_type)
        except urllib3.exceptions.HTTPError as error:
            self._look_again()
            unasked = (urllib3.exceptions.NewConnectionError, urllib3.exceptions.ConnectTimeoutError)
            if self._relay and isinstance(error, unasked):
                raise NoPath(f"{self._relay} does not answer") from None
            raise Silent(type(error).__name__) from None
        if self._relay and (answer.status, answer.data.strip()) == NOBODY_BEHIND:
            raise Silent(f"{self._relay} reaches no API server")
        return answer.status, answer.data

    def close(self) -> None:
        self._pool.clear()


class ApiProbeClient:
    """The way to the Kubernetes API over several endpoints.

    Parameters
    ----------
    endpoints
        Cluster address by name of the machine that serves there.
    kubeconfig
        Credentials and the CA to trust.
    dial
        Gives the address to connect to for a cluster address; asked again after each silence, for a machine may come
        back at another one.
    patience_s
        After so many seconds without an answer, the API is silent.
    relay
        Who passes questions on, where the endpoints are no API servers: its silence is not theirs.
    anyway
        Whether to begin where no way leads to any endpoint: one is looked for at each question.

    Raises
    ------
    InputError
        The kubeconfig cannot be used.
    NoWay
        No way leads to any endpoint.
    """

    def __init__(
        self,
        endpoints: Mapping[str, str],
        kubeconfig: Secret[str],
        *,
        dial: Callable[[str], str] = lambda address: address,
        port: int = PORT,
        patience_s: float = PATIENCE_S,
        relay: str = "",
        anyway: bool = False,
    ) -> None:
        import urllib3

        try:
            known = Kubeconfig.read(kubeconfig)
            context, self._headers = known.tls(), known.headers()
        except ValueError as error:
            raise InputError.single(
                "kubeconfig", f"cannot be used: {error}", "fetch it again from a control-plane machine"
            ) from None
        self.patience_s = patience_s
        self.servers = () if relay else tuple(endpoints)
        """The machines whose API servers can be asked one by one."""
        self._names = list(endpoints)
        timeout = urllib3.Timeout(connect=patience_s / 2, read=patience_s)
        self._endpoints = {
            name: _Endpoint(
                address, port, dial, create_pool(address, context, THREADS, timeout=timeout), relay
            )
            for name, address in endpoints.items()
        }
        lost = {name: endpoint.no_way for name, endpoint in self._endpoints.items() if endpoint.no_way}
        if lost and len(lost) == len(self._endpoints) and not anyway:
            raise NoWay("; ".join(dict.fromkeys(lost.values())))
        self._lock = threading.Lock()
        self._usual_s = 0.0
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="api-door")

    def close(self) -> None:
        """Closes its connections; questions still open end by their own time-outs."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        for endpoint in self._endpoints.values():
            endpoint.close()

    def ask(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        kind: str = "application/json",
        headers: Mapping[str, str] = MappingProxyType({}),
        patience_s: float = 0.0,
    ) -> Reply:
        """Gives the first good answer of any endpoint; the worst it gets when there is none.

        An answer is good when its status is below 500, or comes from a pod behind the proxy.

        Raises
        ------
        Silent
            No endpoint answered in time.
        NoPath
            None was asked: no way leads to any.
        """
        limit = monotonic() + (patience_s or self.patience_s)
        with self._lock:
            names = list(self._names)
        hedge_s = hedge_after(self._usual_s, patience_s or self.patience_s)
        asked: dict[Future[Reply], str] = {}
        since: dict[str, float] = {}
        refused: Reply | None = None
        errors: list[str] = []
        silent = False
        while monotonic() < limit:
            if names:
                name = names.pop(0)
                since[name] = monotonic()
                asked[self._threads.submit(self._one, name, method, path, body, kind, headers)] = name
            step = min(hedge_s if names else limit - monotonic(), limit - monotonic())
            done, _ = wait(asked, timeout=max(0.0, step), return_when=FIRST_COMPLETED)
            for future in done:
                name = asked.pop(future)
                try:
                    reply = future.result()
                except (Silent, NoPath) as error:
                    errors.append(f"{name}: {error}")
                    silent = silent or isinstance(error, Silent)
                    continue
                if reply.status < 500 or not reply.of_api:
                    self._prefer(name)
                    self._usual_s += RECENT * (monotonic() - since[name] - self._usual_s)
                    return reply
                refused = reply
            if not asked and not names:
                break
        if refused is not None:
            return refused
        why = "; ".join(errors) or f"no API server answered within {patience_s or self.patience_s:g} s"
        raise Silent(why) if silent or asked else NoPath(why)

    def read(self, path: str, endpoint: str = "") -> Reply:
        """Gives the answer to a GET whose body may be long: of one API server, or of the first that gives a good one.

        They are asked one after the other, and waited for as long as something comes: nothing long is sent twice.
        Who refused is asked once more at the end: until etcd has elected a leader, all of them refuse.

        Raises
        ------
        Silent
            None answered in time.
        NoPath
            None was asked: no way leads to any, or none to this one alone.
        """
        if endpoint and endpoint not in self._endpoints:
            raise NoPath(
                f"{', '.join(self._endpoints)} routes to any API server and cannot target {endpoint}"
            )
        with self._lock:
            names = [endpoint] if endpoint else list(self._names)
        refused: dict[str, Reply] = {}
        errors: list[Silent | NoPath] = []
        for name in chain(names, refused):
            try:
                reply = self._one(name, "GET", path, None)
            except (Silent, NoPath) as error:
                errors.append(type(error)(f"{name}: {error}"))
                continue
            if reply.status < 500 or not reply.of_api:
                if not endpoint:
                    self._prefer(name)
                return reply
            refused[name] = reply
        if refused:
            return next(reversed(refused.values()))
        why = "; ".join(map(str, errors))
        raise Silent(why) if any(isinstance(error, Silent) for error in errors) else NoPath(why)

    def _prefer(self, name: str) -> None:
        """The endpoint that answered is asked first the next time."""
        with self._lock:
            if self._names[0] != name:
                self._names.remove(name)
                self._names.insert(0, name)

    def _one(
        self,
        name: str,
        method: str,
        path: str,
        body: object,
        kind: str = "",
        headers: Mapping[str, str] = MappingProxyType({}),
    ) -> Reply:
        all_headers = {**headers, **self._headers}
        status, content = self._endpoints[name].request(method, path, encode_body(body), kind, all_headers)
        return Reply(name, status, content)
