"""Parse a self-contained kubeconfig, keeping its credentials in memory only."""

import base64
import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.key_pair import load_key_pair
from meshlab.live.secret import Secret


@dataclass(frozen=True)
class Kubeconfig:
    """The current context of a kubeconfig with inline credentials, such as Talos generates.

    Parameters
    ----------
    server
        Base URL of the API server.
    authority
        CA certificates, in PEM.
    certificate, key
        The client certificate and key, in PEM. Empty with token authentication.
    """

    server: str
    authority: str
    certificate: str
    key: Secret[str]
    token: Secret[str]

    @classmethod
    def read(cls, text: Secret[str] | Secret[bytes]) -> Kubeconfig:
        """Parse the text of a kubeconfig.

        Raises
        ------
        ValueError
            The kubeconfig is invalid or has no credentials. The message never quotes its content.
        """
        try:
            config = yaml_text.load(text.reveal_text())
            context = _find_entry(config, "context", config.get("current-context"))
            cluster = _find_entry(config, "cluster", context["cluster"])
            user = _find_entry(config, "user", context["user"])
            kubeconfig = cls(
                str(cluster["server"]).rstrip("/"),
                _decode_pem(cluster, "certificate-authority-data"),
                _decode_pem(user, "client-certificate-data"),
                Secret(_decode_pem(user, "client-key-data"), name="client key"),
                Secret(str(user.get("token", "")), name="token"),
            )
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise ValueError(f"invalid kubeconfig ({type(error).__name__})") from None
        if not kubeconfig.token and not (kubeconfig.certificate and kubeconfig.key):
            raise ValueError("the kubeconfig has neither a client certificate nor a token")
        return kubeconfig

    @property
    def token_expires_at(self) -> datetime | None:
        """The token's expiry time, or None unless it is a JWT with an ``exp`` claim."""
        # A JWT is header.payload.signature, in base64 without padding.
        body = self.token.reveal().split(".")[1:2]
        try:
            claims = json.loads(base64.urlsafe_b64decode(body[0] + "=" * (-len(body[0]) % 4)))
            return datetime.fromtimestamp(float(claims["exp"]), UTC)
        except IndexError, ValueError, KeyError, TypeError:
            return None

    def create_tls_context(self) -> ssl.SSLContext:
        """Create a TLS context. Each client needs a separate one, because libraries modify it.

        Raises
        ------
        ValueError
            The CA certificate is invalid, or the client certificate does not match the key.
        """
        try:
            context = ssl.create_default_context(cadata=self.authority or None)
        except ssl.SSLError:
            raise ValueError("the kubeconfig has an invalid CA certificate") from None
        # The default rejects CAs that kubectl accepts, such as one without a key usage extension.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if self.certificate:
            load_key_pair(context, self.certificate.encode(), self.key.reveal_bytes())
        return context

    def headers(self) -> dict[str, str]:
        """Return the request headers, including the plaintext bearer token if any."""
        auth_headers = {"Authorization": f"Bearer {self.token.reveal()}"} if self.token else {}
        return {"Accept": "application/json", **auth_headers}


def replace_credentials(
    text: Secret[str] | Secret[bytes], authority: str, certificate: str, key: Secret[str]
) -> Secret[str]:
    """Return the kubeconfig with a new PEM CA, client certificate and key in its current context."""
    config = yaml_text.load(text.reveal_text())
    context = _find_entry(config, "context", config.get("current-context"))
    cluster = _find_entry(config, "cluster", context["cluster"])
    user = _find_entry(config, "user", context["user"])
    cluster["certificate-authority-data"] = base64.b64encode(authority.encode()).decode()
    user["client-certificate-data"] = base64.b64encode(certificate.encode()).decode()
    user["client-key-data"] = base64.b64encode(key.reveal_bytes()).decode()
    return Secret(yaml_text.dump(config), name="kubeconfig")


def _find_entry(config: Mapping[str, Any], kind: str, name: object) -> dict[str, Any]:
    """Return the named context, cluster or user, or the first if `name` is empty."""
    entries = {item["name"]: item[kind] for item in reversed(config[f"{kind}s"])}
    entry: dict[str, Any] = entries[name or config[f"{kind}s"][0]["name"]]
    return entry


def _decode_pem(entry: Mapping[str, Any], name: str) -> str:
    return base64.b64decode(entry.get(name, ""), validate=True).decode()
