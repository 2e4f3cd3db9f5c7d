"""Vault over the user's own `hvac.Client`: every request goes through that client's adapter."""

import json
from typing import Any

import hvac
import requests

from meshlab.base.messages.call_log import log_call
from meshlab.live.clients import describe_client_error, without_userinfo
from meshlab.live.secret import Secret
from meshlab.live.vault.client import Health, VaultClient, VaultError


class BoundVaultClient(VaultClient):
    """A `VaultClient` that borrows the user's client. Closing it leaves that client open."""

    def __init__(self, client: Any, *, timeout_s: float) -> None:
        self.url = self.name = without_userinfo(str(client.url))
        self._dial = None
        # hvac builds the requests; the session below hands them to the user's adapter.
        self._session = _ForwardingSession(client.adapter)
        self._client = hvac.Client(url=_PLACEHOLDER_URL, token="", session=self._session, timeout=timeout_s)

    def health(self) -> Health:
        """Return the state of the server behind the client's URL."""
        with self._translate_errors(mutating=False):
            return self._parse_health(self._client.sys.read_health_status(method="GET"))

    def with_token(self, token: Secret[str] | Secret[bytes]) -> VaultClient:
        """Refuse: the user's client sends only its own token."""
        raise VaultError("invalid", "the Vault client passed to bind() cannot use another token", self.name)

    def revoke_self(self) -> None:
        """Refuse: the token belongs to the user."""
        raise VaultError("invalid", "the Vault token passed to bind() is never revoked", self.name)


_PLACEHOLDER_URL = "vault:"
"""The base URL of forwarded requests; the user's adapter supplies the real one."""


class _ForwardingSession(requests.Session):
    """Passes path, body and timeout to an hvac adapter, which adds its URL, token, namespace, CA and proxy."""

    def __init__(self, adapter: Any) -> None:
        super().__init__()
        self._adapter = adapter

    def request(self, method: str, url: str, **options: Any) -> requests.Response:  # type: ignore[override]
        forwarded_options = {
            k: v for k, v in options.items() if k in ("json", "data", "params", "stream", "timeout")
        }
        try:
            with log_call("vault", method.upper(), url.removeprefix(_PLACEHOLDER_URL)) as call:
                result = self._adapter.request(
                    method, url.removeprefix(_PLACEHOLDER_URL), raise_exception=False, **forwarded_options
                )
                call.status = getattr(result, "status_code", 200)
        except requests.ConnectionError, requests.Timeout:
            raise
        except Exception as error:
            is_read = method.lower() in ("get", "list")
            raise VaultError(
                "failed" if is_read else "unknown-outcome", describe_client_error("vault", error)
            ) from None
        if isinstance(result, requests.Response):
            return result
        response = requests.Response()  # hvac's default adapter has already decoded a 200 response
        response.status_code, response._content = 200, json.dumps(result).encode()
        return response
