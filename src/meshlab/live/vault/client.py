"""Vault or OpenBao through hvac: health, init, unseal, raft and autopilot, with secrets that stay masked."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from meshlab.live import permission
from meshlab.live.secret import Secret
from meshlab.live.vault.archive import CHUNK_BYTES
from meshlab.live.vault.transport import Dial, DialError, PortForwardDeniedError, VaultTransport
from meshlab.model import LiveError

if TYPE_CHECKING:
    import ssl

    import requests

VaultErrorKind = Literal[
    "unreachable", "unknown-outcome", "sealed", "not-initialised", "denied", "invalid", "not-found", "failed"
]


class VaultError(LiveError):
    """A failed Vault request. The message contains no tokens or keys.

    `kind` is ``unreachable`` if the request had no effect, and ``unknown-outcome`` if it may have had one.
    """

    def __init__(self, kind: VaultErrorKind, message: str, server: str = "") -> None:
        super().__init__(f"{server}: {message}" if server else message)
        self.kind: VaultErrorKind = kind
        self.server = server


class VaultForbidden(VaultError):
    """Vault itself denied the request: the token is invalid, or its policies do not allow the request."""


@dataclass(frozen=True)
class Health:
    """A server's ``sys/health`` response. Codes: 200 active, 429 standby, 501 not initialised, 503 sealed."""

    code: int
    initialized: bool
    sealed: bool
    standby: bool
    version: str = ""
    cluster: str = ""
    """Vault's cluster ID; empty if the server does not report one."""

    @property
    def active(self) -> bool:
        return self.initialized and not self.sealed and not self.standby


@dataclass(frozen=True)
class Seal:
    """A server's seal type (``shamir``, ``awskms``), and whether it is sealed or has a seal migration pending."""

    kind: str
    sealed: bool
    migrating: bool


@dataclass(frozen=True)
class AutopilotServer:
    """A server's autopilot state.

    `status` is ``leader``, ``voter`` or ``non-voter``. `index` is its last reported Raft index.
    """

    node: str
    status: str
    healthy: bool
    index: int = 0
    address: str = ""


@dataclass(frozen=True)
class Autopilot:
    """Autopilot's view of the raft group. `failure_tolerance`: how many servers may be lost now."""

    healthy: bool
    failure_tolerance: int
    leader: str
    voters: tuple[str, ...]
    servers: tuple[AutopilotServer, ...]


@dataclass(frozen=True)
class InitKeys:
    """The keys and root token that Vault returns only once, at initialisation.

    `migrations` is the number of seal migrations recorded with the stored keys.
    """

    unseal_keys: tuple[Secret[str], ...]
    recovery_keys: tuple[Secret[str], ...]
    root_token: Secret[str]
    migrations: int = 0

    @property
    def shares(self) -> tuple[Secret[str], ...]:
        """The unseal keys, or the recovery keys with auto-unseal."""
        return self.unseal_keys or self.recovery_keys

    @classmethod
    def parse(cls, reply: Secret[bytes]) -> InitKeys:
        """Parse a ``sys/init`` response. Raise `VaultError`, without quoting it, if it is invalid."""
        try:
            data = json.loads(reply.reveal())
            return cls(
                tuple(Secret(str(key), name="Vault unseal key") for key in data.get("keys_base64", ())),
                tuple(
                    Secret(str(key), name="Vault recovery key")
                    for key in data.get("recovery_keys_base64") or ()
                ),
                Secret(str(data["root_token"]), name="Vault root token"),
                int(data.get("migrations", 0)),
            )
        except ValueError, KeyError, TypeError, AttributeError:
            raise VaultError("invalid", "the stored Vault keys and root token cannot be read") from None


INIT_TIMEOUT_S = 180.0
"""Init responds after the first Raft election (5-10 s with multiplier 5). A timeout would lose the keys."""


class VaultClient:
    """A client for one Vault or OpenBao server.

    Parameters
    ----------
    url
        The base URL.
    name
        The server's name in error messages, such as ``vault-0``.
    token
        The Vault token, if any.
    tls
        The context that verifies the server.
    timeout_s
        The connect and read timeout.
    dial
        Opens TLS connections, for example through a port forward. Use this instead of `tls`.
    """

    def __init__(
        self,
        url: str,
        *,
        name: str = "vault",
        token: Secret[str] | Secret[bytes] | None = None,
        tls: ssl.SSLContext | None = None,
        timeout_s: float = 10.0,
        dial: Dial | None = None,
    ) -> None:
        import hvac

        self.url = url
        self.name = name
        self._tls = tls
        self._timeout_s = timeout_s
        self._dial = dial
        self._transport = VaultTransport(tls, dial)
        self._session = self._transport.session
        self._client: Any = hvac.Client(
            url=url,
            token=token.reveal_text() if token is not None else "",
            session=self._session,
            timeout=timeout_s,
            # hvac leaves a custom session unchanged, but takes `verify` from here.
            verify=True,
        )

    def __repr__(self) -> str:
        return f"VaultClient({self.name})"

    def __enter__(self) -> VaultClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections."""
        self._session.close()

    def with_token(self, token: Secret[str] | Secret[bytes]) -> VaultClient:
        """Return a new client for the same server with another token."""
        return VaultClient(
            self.url,
            name=self.name,
            token=token,
            tls=self._tls,
            timeout_s=self._timeout_s,
            dial=self._dial,
        )

    # -- state

    def health(self) -> Health:
        """Return the server's health, using GET because hvac ignores all parameters for HEAD.

        The request needs no secret, so it also works if the server's certificate has expired.
        """
        with self._translate_errors(mutating=False):
            response = self._transport.call_allowing_untrusted(
                lambda: self._client.sys.read_health_status(method="GET")
            )
        return self._parse_health(response)

    def _parse_health(self, response: Any) -> Health:
        if isinstance(response, dict):
            code = 200
            data = response
        else:
            code = response.status_code
            data = _decode_json(response)
        if code == 500 and "errors" in data:  # an error from Vault itself, so it is reachable
            raise VaultError("failed", "; ".join(map(str, data["errors"] or ()))[:300], self.name)
        if "initialized" not in data:
            raise VaultError(
                "unreachable", f"the response is not from a Vault server (HTTP {code})", self.name
            )
        return Health(
            code,
            bool(data["initialized"]),
            bool(data["sealed"]),
            bool(data["standby"]),
            str(data.get("version", "")),
            str(data.get("cluster_id", "")),
        )

    # -- initialisation

    def initialize(
        self,
        store_response: Callable[[Secret[bytes]], None],
        *,
        shares: int = 5,
        threshold: int = 3,
        auto_unseal: bool = False,
    ) -> InitKeys:
        """Initialise Vault. The response is the only copy of the keys, so it is stored before it is parsed.

        Raises
        ------
        VaultError
            ``unknown-outcome`` if the response was lost, possibly along with the keys.
        """
        kind = "recovery" if auto_unseal else "secret"
        body = {f"{kind}_shares": shares, f"{kind}_threshold": threshold}
        with self._translate_errors(mutating=True):
            from hvac.adapters import RawAdapter

            response = RawAdapter.from_adapter(self._client.adapter).put(
                "/v1/sys/init", json=body, timeout=INIT_TIMEOUT_S
            )
            reply = Secret(bytes(response.content), name="reply of Vault's init")
        store_response(reply)
        return InitKeys.parse(reply)

    # -- unseal, raft

    def unseal(self, keys: Iterable[Secret[str]], *, migrate: bool = False) -> bool:
        """Submit keys until the server is unsealed, and return whether it is.

        `migrate` also authorizes migration to the seal in the server's configuration.
        """
        with self._translate_errors(mutating=True):
            for key in keys:
                if not self._client.sys.submit_unseal_key(key=key.reveal(), migrate=migrate)["sealed"]:
                    return True
        return False

    def read_key_threshold(self) -> tuple[int, int]:
        """Return (threshold, total shares), or zeros if the server has no keys yet."""
        with self._translate_errors(mutating=False):
            status = self._client.sys.read_seal_status()
        return int(status["t"]), int(status["n"])

    def read_seal(self) -> Seal:
        """Return the server's seal status."""
        with self._translate_errors(mutating=False):
            status = self._client.sys.read_seal_status()
        return Seal(str(status["type"]), bool(status["sealed"]), bool(status.get("migration")))

    def reset_unseal(self) -> None:
        """Discard the unseal keys submitted so far."""
        with self._translate_errors(mutating=True):
            self._client.sys.submit_unseal_key(reset=True)

    def autopilot(self) -> Autopilot:
        """Return the autopilot state. hvac has no method for this endpoint."""
        data = self.read("sys/storage/raft/autopilot/state")
        servers = data.get("servers") or {}
        return Autopilot(
            bool(data.get("healthy")),
            int(data.get("failure_tolerance", 0)),
            str(data.get("leader", "")),
            tuple(sorted(data.get("voters") or ())),
            tuple(
                AutopilotServer(
                    str(server.get("id", name)),
                    str(server.get("status", "")),
                    bool(server.get("healthy")),
                    int(server.get("last_index", 0)),
                    str(server.get("address", "")),
                )
                for name, server in sorted(servers.items())
            ),
        )

    def configure_autopilot(self, **settings: object) -> None:
        """Set autopilot options such as ``server_stabilization_time`` or ``min_quorum``."""
        self.write("sys/storage/raft/autopilot/configuration", settings)

    def remove_peer(self, node: str) -> None:
        """Remove a member from the Raft cluster."""
        with self._translate_errors(mutating=True):
            self._client.sys.remove_raft_node(server_id=node)

    def step_down(self) -> None:
        """Make the active server step down."""
        with self._translate_errors(mutating=True):
            self._client.sys.step_down()

    # -- configuration

    def audit_devices(self) -> tuple[str, ...]:
        """Return the paths of the audit devices."""
        return self._list_keys(lambda: self._client.sys.list_enabled_audit_devices())

    def auth_methods(self) -> tuple[str, ...]:
        """Return the paths of the auth methods, such as ``kubernetes/``."""
        return self._list_keys(lambda: self._client.sys.list_auth_methods())

    def engines(self) -> tuple[str, ...]:
        """Return the paths of the secrets engines, such as ``kv/``."""
        return self._list_keys(lambda: self._client.sys.list_mounted_secrets_engines())

    def policies(self) -> tuple[str, ...]:
        """Return the policy names."""
        with self._translate_errors(mutating=False):
            data = self._client.sys.list_policies()
        return tuple(sorted(data["data"]["policies"] if "data" in data else data["policies"]))

    def write_policy(self, name: str, text: str) -> None:
        with self._translate_errors(mutating=True):
            self._client.sys.create_or_update_policy(name=name, policy=text)

    def enable_auth(self, method: str) -> None:
        with self._translate_errors(mutating=True):
            self._client.sys.enable_auth_method(method_type=method)

    def configure_kubernetes_auth(self, host: str, ca_certificate: str = "") -> None:
        """Set the API server that the Kubernetes auth method uses for token reviews."""
        body: dict[str, object] = {"kubernetes_host": host}
        if ca_certificate:
            body["kubernetes_ca_cert"] = ca_certificate
        self.write("auth/kubernetes/config", body)

    def write_kubernetes_role(
        self, name: str, *, accounts: list[str], namespaces: list[str], policies: list[str], ttl: str = "1h"
    ) -> None:
        with self._translate_errors(mutating=True):
            self._client.auth.kubernetes.create_role(
                name=name,
                bound_service_account_names=accounts,
                bound_service_account_namespaces=namespaces,
                policies=policies,
                ttl=ttl,
            )

    def enable_engine(self, engine: str, path: str, **options: str) -> None:
        with self._translate_errors(mutating=True):
            self._client.sys.enable_secrets_engine(backend_type=engine, path=path, options=options or None)

    def has_valid_token(self) -> bool:
        """Return whether Vault knows this client's token, whatever its policies allow.

        ``lookup-self`` needs the default policy, and OpenBao's errors do not tell an invalid token from a missing
        permission. This path needs no permission, but rejects an invalid token.
        """
        try:
            self.read("sys/internal/ui/mounts")
        except VaultForbidden:
            return False
        return True

    def revoke_self(self) -> None:
        """Revoke this client's token."""
        with self._translate_errors(mutating=True):
            self._client.auth.token.revoke_self()

    def read(self, path: str) -> dict[str, Any]:
        """Return the data at an API path."""
        with self._translate_errors(mutating=False):
            response = self._client.adapter.get(f"/v1/{path}")
        return unwrap_data(response)

    def find(self, path: str) -> dict[str, Any]:
        """Return the data at an API path, or an empty dict if it does not exist."""
        try:
            return self.read(path)
        except VaultError as error:
            if error.kind != "not-found":
                raise
            return {}

    def write(self, path: str, body: Mapping[str, object]) -> None:
        """POST a JSON body to an API path."""
        with self._translate_errors(mutating=True):
            self._client.adapter.post(f"/v1/{path}", json=dict(body))

    def request_secret(
        self, method: str, path: str, body: Mapping[str, object] | None = None
    ) -> Secret[bytes]:
        """Send a request and return the unparsed body as a secret, because it may contain keys."""
        from hvac.adapters import RawAdapter

        with self._translate_errors(mutating=method != "GET"):
            raw_adapter = RawAdapter.from_adapter(self._client.adapter)
            response = raw_adapter.request(
                method, f"/v1/{path}", json=dict(body) if body is not None else None
            )
            return Secret(bytes(response.content), name=f"answer of {path}")

    # -- snapshots of the raft group

    def snapshot(self, *, timeout_s: float = 600.0) -> Iterator[bytes]:
        """Stream a Raft snapshot. Its data is encrypted with Vault's keys."""
        from hvac.adapters import RawAdapter

        with self._translate_errors(mutating=False):
            raw_adapter = RawAdapter.from_adapter(self._client.adapter)
            response = raw_adapter.get("/v1/sys/storage/raft/snapshot", stream=True, timeout=timeout_s)
            yield from response.iter_content(CHUNK_BYTES)

    def restore(self, chunks: Iterable[bytes], *, force: bool = False, timeout_s: float = 600.0) -> None:
        """Replace all of Vault's data with a snapshot.

        Parameters
        ----------
        force
            Force the restore of a snapshot taken under different unseal keys, which are then needed to unseal.

        Raises
        ------
        VaultError
            ``invalid`` if the snapshot is corrupt or its keys differ.
        """
        from hvac.adapters import RawAdapter

        path = "snapshot-force" if force else "snapshot"
        with self._translate_errors(mutating=True):
            raw_adapter = RawAdapter.from_adapter(self._client.adapter)
            raw_adapter.post(f"/v1/sys/storage/raft/{path}", data=iter(chunks), timeout=timeout_s)

    def _list_keys(self, call: Callable[[], Any]) -> tuple[str, ...]:
        with self._translate_errors(mutating=False):
            data = call()
        return tuple(sorted(unwrap_data(data)))

    @contextmanager
    def _translate_errors(self, *, mutating: bool) -> Iterator[None]:
        """Convert errors to `VaultError`. A lost response to a `mutating` request is an ``unknown-outcome``."""
        import requests
        from hvac import exceptions as hv

        permission.check_allowed()
        try:
            yield
        except PortForwardDeniedError as error:
            raise VaultError("denied", str(error), self.name) from None
        except DialError as error:
            raise VaultError("unreachable", str(error), self.name) from None
        except requests.exceptions.ConnectTimeout:
            raise VaultError("unreachable", "connection timed out", self.name) from None
        except requests.exceptions.SSLError as error:
            maybe_sent = mutating and self._dial is not None  # `dial` has already completed the handshake
            raise VaultError(
                "unknown-outcome" if maybe_sent else "unreachable",
                f"TLS: {_describe_cause(error)}",
                self.name,
            ) from None
        except requests.exceptions.RequestException as error:
            had_no_effect = _is_connection_refused(error) or not mutating
            kind: VaultErrorKind = "unreachable" if had_no_effect else "unknown-outcome"
            raise VaultError(kind, f"no answer ({_describe_cause(error)})", self.name) from None
        except hv.VaultError as error:
            kind = _classify_error(error, mutating)
            error_type = VaultForbidden if kind == "denied" else VaultError
            raise error_type(kind, _format_hvac_error(error), self.name) from None


def unwrap_data(response: Mapping[str, Any]) -> dict[str, Any]:
    """Return a response's ``data``, which may be empty, or the entire response if it has no envelope."""
    return dict(response["data"] or {}) if "data" in response else dict(response)


def _classify_error(error: Any, mutating: bool) -> VaultErrorKind:
    from hvac import exceptions as hv

    text = _format_hvac_error(error)
    if isinstance(error, hv.VaultDown):
        if "sealed" in text.lower():
            return "sealed"
        return "unknown-outcome" if mutating and "reach" not in text else "unreachable"
    if isinstance(error, hv.VaultNotInitialized):
        return "not-initialised"
    if isinstance(error, (hv.Forbidden, hv.Unauthorized)):
        return "denied"
    if isinstance(error, hv.InvalidPath):
        return "not-found"
    if isinstance(error, (hv.InvalidRequest, hv.ParamValidationError)):
        return "invalid"
    if isinstance(error, (hv.BadGateway, hv.RateLimitExceeded)):
        return "unreachable"
    if "not initialized" in text:
        return "not-initialised"
    return "failed"


def _format_hvac_error(error: Any) -> str:
    """Return the server's error on one line, joining the items of a "1 error occurred:" list.

    hvac appends method and URL, and neither holds a secret here.
    """
    lines = [line.strip() for line in str(error).strip().splitlines()]
    items = [line.removeprefix("* ") for line in lines if line.startswith("* ")]
    return "; ".join(items or lines[:1])[:300] or type(error).__name__


def _is_connection_refused(error: BaseException) -> bool:
    return "Connection refused" in str(error) or "NewConnectionError" in str(error)


def _describe_cause(error: BaseException) -> str:
    inner = error.args[0] if error.args else error
    reason = getattr(inner, "reason", inner)
    text = str(reason).split(": ")[-1] or type(error).__name__
    return text[:200]


def _decode_json(response: requests.Response) -> dict[str, Any]:
    try:
        data = response.json()
    except ValueError:
        return {}
    return data if isinstance(data, dict) else {}
