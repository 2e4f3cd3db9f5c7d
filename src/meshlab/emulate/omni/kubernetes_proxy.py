"""The Kubernetes API of each cluster through Omni: a token says whose it is, and who asks.

After ``internal/backend/k8sproxy`` of v1.10.4.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.emulate.jwt import Signer
from meshlab.emulate.kubernetes.control_plane import API_PORT
from meshlab.emulate.kubernetes.server.credentials import Pair, client_context
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.sockets import listening, outgoing
from meshlab.emulate.network.upgraded import passed_on, wanted
from meshlab.live.talos import pki

if TYPE_CHECKING:
    import ssl

    import aiohttp
    from aiohttp import web

    from meshlab.live.talos.secrets_bundle import SecretsBundle

HOP_BY_HOP = {"connection", "keep-alive", "transfer-encoding", "content-length", "host", "upgrade"}
CONNECT_S, ANSWER_S = 3.0, 10.0
"""How long Omni waits for an API server, and for an answer to a question of its own: one may hang."""
HANDSHAKE_S = 10.0
"""How long it waits for one that was late, where no other took a request: Go's ``TLSHandshakeTimeout`` there."""
OURS = {"authorization", "impersonate-user", "impersonate-group"}
"""Headers of a caller that Omni replaces by its own."""


@dataclass(frozen=True)
class Behind:
    """The API servers of one cluster: its control planes' addresses, and the authorities to speak to them with."""

    masters: Sequence[str]
    bundle: SecretsBundle


class KubernetesDoor:
    """Serves the Kubernetes API of every cluster at one port, over TLS.

    Parameters
    ----------
    behind
        Gives the API servers of a cluster by its name; None where there is none.
    """

    def __init__(self, behind: Callable[[str], Behind | None]) -> None:
        self._behind = behind
        self._signer: Signer | None = None
        self._authority = pki.new_authority("ecdsa", common_name="omni")
        self._runner: Any = None
        self._session: aiohttp.ClientSession | None = None
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._late: set[str] = set()
        self.port = 0

    @property
    def authority(self) -> str:
        """The certificate to trust, PEM. Omni's own is signed by one that every machine knows."""
        return self._authority.certificate

    def token(self, cluster: str, user: str, groups: Sequence[str], seconds: float) -> str:
        """Gives a token by which somebody reaches a cluster."""
        now = int(time.time())
        claims = {
            "iat": now,
            "exp": now + int(seconds),
            "sub": user,
            "groups": list(groups),
            "cluster": cluster,
        }
        return self._signing().token({"iss": "omni-meshlab-service-account-issuer", **claims})

    def _signing(self) -> Signer:
        """Gives what signs tokens; its key is made when the first one is asked for."""
        if self._signer is None:
            from cryptography.hazmat.primitives import serialization
            from cryptography.hazmat.primitives.asymmetric import rsa

            key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
            pem = key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
            self._signer = Signer(pem, "omni")
        return self._signer

    async def start(self, host: str, port: int) -> None:
        """Listens; `port` 0 takes a free one."""
        import ssl

        from aiohttp import web

        from meshlab.live.key_pair import load_pair

        pair = pki.issue(self._authority, usage="server", addresses=(host,), names=("localhost",))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        load_pair(context, pair.certificate.encode(), pair.key.reveal_bytes())
        application = web.Application(client_max_size=8 * 1024 * 1024)
        application.router.add_route("*", "/{path:.*}", self._pass_on)
        self._runner = web.AppRunner(
            application, access_log=None, handler_cancellation=True, shutdown_timeout=0.5
        )
        await self._runner.setup()
        await web.SockSite(self._runner, listening(host, port), ssl_context=context).start()
        self.port = self._runner.addresses[0][1]

    async def stop(self) -> None:
        """Stops listening and ends every connection."""
        runner, self._runner = self._runner, None
        if runner is not None:
            for one in runner.server.connections:
                if one.transport is not None:
                    one.transport.abort()
            await runner.cleanup()
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def _pass_on(self, request: web.Request) -> web.StreamResponse:
        from aiohttp import web

        if self._runner is None and request.transport is not None:  # it was shaking hands when all were ended
            request.transport.abort()
            raise web.HTTPServiceUnavailable
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        claims = self._signing().claims(token) if scheme == "Bearer" else {}
        if not claims or claims["exp"] < time.time():
            return web.Response(status=401)
        behind = self._behind(claims["cluster"])
        if behind is None:
            return web.Response(status=502, text="proxy error")
        headers = [
            (name, value) for name, value in request.headers.items() if name.lower() not in HOP_BY_HOP | OURS
        ]
        headers.append(("Impersonate-User", claims["sub"]))
        headers += [("Impersonate-Group", group) for group in claims["groups"]]
        return await self._answered(request, claims["cluster"], behind, headers)

    async def ask(
        self, cluster: str, method: str, path: str, body: Mapping[str, Any] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Ask the first API server of a cluster that answers, as Omni itself; gives the status, 503 where none does."""
        import aiohttp

        behind = self._behind(cluster)
        headers = {
            "Content-Type": "application/strategic-merge-patch+json"
            if method == "PATCH"
            else "application/json"
        }
        for address in behind.masters if behind is not None else ():
            assert behind is not None
            try:
                async with self._http().request(
                    method,
                    _as_it_is(f"https://{loopback(address)}:{API_PORT}{path}"),
                    headers=headers,
                    json=body,
                    ssl=self._context(cluster, behind),
                    timeout=aiohttp.ClientTimeout(total=ANSWER_S, sock_connect=CONNECT_S),
                ) as answer:
                    return answer.status, await answer.json()
            except (aiohttp.ClientError, TimeoutError):
                continue
        return 503, {"message": f"no API server of {cluster} is reachable"}

    async def _answered(
        self, request: web.Request, cluster: str, behind: Behind, headers: list[tuple[str, str]]
    ) -> web.StreamResponse:
        """Passes a request on to the first API server that takes it, and its answer back as it comes.

        One that hangs is asked last from then on, as Omni's load balancer leaves it out.
        """
        import aiohttp
        from aiohttp import web

        body = await request.read()
        tries = [(address, CONNECT_S) for address in sorted(behind.masters, key=self._late.__contains__)]
        while tries:
            address, patience_s = tries.pop(0)
            url = f"https://{loopback(address)}:{API_PORT}{request.raw_path}"
            try:
                if wanted(request):
                    own = {name: value for name, value in headers if not name.lower().startswith("sec-")}
                    context = self._context(cluster, behind)
                    return await passed_on(request, self._http(), _as_it_is(url), context, own)
                answer = await self._http().request(
                    request.method,
                    _as_it_is(url),
                    headers=headers,
                    data=body,
                    ssl=self._context(cluster, behind),
                    allow_redirects=False,
                    timeout=aiohttp.ClientTimeout(total=None, sock_connect=patience_s),
                )
            except aiohttp.ConnectionTimeoutError:
                self._late.add(address)
                tries += [(address, HANDSHAKE_S)] if patience_s < HANDSHAKE_S else []
                continue
            except (aiohttp.ClientConnectorError, aiohttp.ServerDisconnectedError):
                continue
            except aiohttp.ClientError:  # it may have been carried out: no other is asked
                break
            self._late.discard(address)
            async with answer:
                passed = [(n, v) for n, v in answer.headers.items() if n.lower() not in HOP_BY_HOP]
                reply = web.StreamResponse(status=answer.status, headers=dict(passed))
                await reply.prepare(request)
                async for chunk in answer.content.iter_any():
                    await reply.write(chunk)
                await reply.write_eof()
                return reply
        return web.Response(status=502, text="proxy error")

    def _http(self) -> aiohttp.ClientSession:
        import aiohttp

        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(limit=0, socket_factory=outgoing),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S),
                auto_decompress=False,
                skip_auto_headers=("User-Agent", "Accept", "Accept-Encoding", "Content-Type"),
                trust_env=False,
            )
        return self._session

    def _context(self, cluster: str, behind: Behind) -> ssl.SSLContext:
        """Gives Omni's own proof to the API servers of a cluster: it is an administrator there."""
        trusted = behind.bundle.trusted("kubernetes")
        known = f"{cluster} {trusted}"
        if known not in self._contexts:
            pair = pki.issue(
                behind.bundle.kubernetes,
                usage="client",
                common_name="omni",
                organizations=("system:masters",),
            )
            self._contexts[known] = client_context(
                trusted.encode(),
                Pair(pair.certificate.encode(), pair.key.reveal_bytes()),
            )
        return self._contexts[known]


def _as_it_is(url: str) -> Any:
    from yarl import URL

    return URL(url, encoded=True)
