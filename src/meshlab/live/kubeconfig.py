"""What a kubeconfig stands for: a server, whom to trust, and who asks - kept in memory, never in files."""

from __future__ import annotations

import base64
import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.key_pair import load_pair
from meshlab.live.secret import Secret


@dataclass(frozen=True)
class Kubeconfig:
    """The present context of a kubeconfig that carries its credentials in itself, as those of Talos do.

    Parameters
    ----------
    server
        Base URL of the API server that it names.
    authority
        Certificates to trust, in PEM.
    certificate, key
        The pair that says who asks, in PEM; empty where a token does.
    """

    server: str
    authority: str
    certificate: str
    key: Secret[str]
    token: Secret[str]

    @classmethod
    def read(cls, text: Secret[str] | Secret[bytes]) -> Kubeconfig:
        """Reads one.

        Raises
        ------
        ValueError
            It is none, or has no certificate and no token in it; nothing of it is quoted.
        """
        try:
            config = yaml_text.load(text.reveal_text())
            context = _entry(config, "context", config.get("current-context"))
            cluster = _entry(config, "cluster", context["cluster"])
            user = _entry(config, "user", context["user"])
            found = cls(
                str(cluster["server"]).rstrip("/"),
                _pem(cluster, "certificate-authority-data"),
                _pem(user, "client-certificate-data"),
                Secret(_pem(user, "client-key-data"), name="client key"),
                Secret(str(user.get("token", "")), name="token"),
            )
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise ValueError(f"invalid kubeconfig ({type(error).__name__})") from None
        if not found.token and not (found.certificate and found.key):
            raise ValueError("the kubeconfig has neither a client certificate nor a token")
        return found

    @property
    def token_ends(self) -> datetime | None:
        """When its token ends; None where it has none that says so."""
        body = self.token.reveal().split(".")[1:2]
        try:
            claims = json.loads(base64.urlsafe_b64decode(body[0] + "=" * (-len(body[0]) % 4)))
            return datetime.fromtimestamp(float(claims["exp"]), UTC)
        except (IndexError, ValueError, KeyError, TypeError):
            return None

    def tls(self) -> ssl.SSLContext:
        """Gives a new TLS context; one for each client, for libraries change those that they are given.

        Raises
        ------
        ValueError
            Certificate and key are no pair, or the authority is none.
        """
        try:
            context = ssl.create_default_context(cadata=self.authority or None)
        except ssl.SSLError:
            raise ValueError("the kubeconfig has an invalid CA certificate") from None
        # From Python 3.13 the default rejects CAs that kubectl accepts, such as one without a key usage extension.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if self.certificate:
            load_pair(context, self.certificate.encode(), self.key.reveal_bytes())
        return context

    def headers(self) -> dict[str, str]:
        """Gives what every request says, with the token in clear where there is one."""
        proof = {"Authorization": f"Bearer {self.token.reveal()}"} if self.token else {}
        return {"Accept": "application/json", **proof}


def reissued(
    text: Secret[str] | Secret[bytes], authority: str, certificate: str, key: Secret[str]
) -> Secret[str]:
    """Gives a kubeconfig whose present context trusts another authority, and asks with another pair; all in PEM."""
    config = yaml_text.load(text.reveal_text())
    context = _entry(config, "context", config.get("current-context"))
    cluster = _entry(config, "cluster", context["cluster"])
    user = _entry(config, "user", context["user"])
    cluster["certificate-authority-data"] = base64.b64encode(authority.encode()).decode()
    user["client-certificate-data"] = base64.b64encode(certificate.encode()).decode()
    user["client-key-data"] = base64.b64encode(key.reveal_bytes()).decode()
    return Secret(yaml_text.dump(config), name="kubeconfig")


def _entry(config: Mapping[str, Any], kind: str, name: object) -> dict[str, Any]:
    """Gives the context, cluster or user of that name; the first where none is said."""
    entries = {one["name"]: one[kind] for one in reversed(config[f"{kind}s"])}
    found: dict[str, Any] = entries[name or config[f"{kind}s"][0]["name"]]
    return found


def _pem(entry: Mapping[str, Any], name: str) -> str:
    return base64.b64decode(entry.get(name, ""), validate=True).decode()
