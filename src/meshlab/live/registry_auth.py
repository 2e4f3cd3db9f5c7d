"""Container registry credentials: read from a Docker ``config.json``, written as Talos config documents."""

import base64
import re
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import read_json
from meshlab.live import yaml_text
from meshlab.live.secret import Secret

DOCKER_HUB = "registry-1.docker.io"
REGISTRY_HOST_PATTERN = r"(?:[A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(?::\d{1,5})?"
_AUTH_KEY_PATTERN = re.compile(rf"(?:https?://)?({REGISTRY_HOST_PATTERN})(?:/[\w./-]*)?")
# A browser-based `docker login` stores these extra entries. Image pulls do not use them.
_BROWSER_LOGIN_KEYS = ("https://index.docker.io/v1/access-token", "https://index.docker.io/v1/refresh-token")
_FORMAT_HINT = 'registry_auth_file must contain {"auths": {"HOST": {"username": "...", "password": "..."}}}'


@dataclass(frozen=True)
class RegistryLogin:
    """The user name and the password or access token for one registry."""

    username: Secret[str]
    password: Secret[str]

    @property
    def encoded(self) -> Secret[str]:
        """The login as HTTP basic authentication encodes it."""
        pair = self.username.reveal_bytes() + b":" + self.password.reveal_bytes()
        return Secret(base64.b64encode(pair).decode(), name="registry login")


def normalize_registry_host(host: str) -> str:
    """Return the host that serves a registry. Talos looks up credentials by this name.

    Examples
    --------
    >>> normalize_registry_host("docker.io")
    'registry-1.docker.io'
    """
    return DOCKER_HUB if host.lower() in ("docker.io", "index.docker.io") else host.lower()


def read_logins(path: str) -> dict[str, RegistryLogin]:
    """Read the logins in a Docker ``config.json``, by registry endpoint. An empty `path` gives none.

    Raises
    ------
    InputError
        The file is unreadable or an entry is unusable. The message never quotes a credential.
    """
    if not path:
        return {}
    data = read_json(Path(path).expanduser(), _FORMAT_HINT)
    entries = data.get("auths") if isinstance(data, dict) else None
    if not isinstance(entries, dict) or not entries:
        raise InputError.single(path, "no registries under `auths`", _FORMAT_HINT)
    logins: dict[str, RegistryLogin] = {}
    for number, (key, entry) in enumerate(entries.items(), 1):
        if key in _BROWSER_LOGIN_KEYS:
            continue
        if not (match := _AUTH_KEY_PATTERN.fullmatch(key)):
            raise InputError.single(path, f"key {number} of `auths` is not a registry host", _FORMAT_HINT)
        host = normalize_registry_host(match[1])
        login = _parse_login(entry)
        if login is None:
            problem = "no user name and password (credential helpers and identity tokens are not supported)"
            raise InputError.single(path, f"{host} has {problem}", _FORMAT_HINT)
        if logins.setdefault(host, login) != login:
            raise InputError.single(path, f"{host} has two logins", "keep one: Talos uses one per host")
    return dict(sorted(logins.items()))


def _parse_login(entry: Any) -> RegistryLogin | None:
    if not isinstance(entry, dict):
        return None
    username = entry.get("username")
    password = entry.get("password")
    if entry.get("auth"):
        try:
            username, _, password = base64.b64decode(entry["auth"]).decode().partition(":")
        except TypeError, ValueError:
            return None
    if not (isinstance(username, str) and isinstance(password, str) and username and password):
        return None
    return RegistryLogin(Secret(username, name="registry user"), Secret(password, name="registry password"))


def render_auth_documents(path: str, hosts: Collection[str]) -> Secret[str]:
    """Return a Talos ``RegistryAuthConfig`` document for a file's login of each of these hosts, as YAML."""
    documents = [
        {
            "apiVersion": "v1alpha1",
            "kind": "RegistryAuthConfig",
            "name": host,
            "username": login.username.reveal(),
            "password": login.password.reveal(),
        }
        for host, login in read_logins(path).items()
        if host in hosts
    ]
    return Secret(yaml_text.dump_all(documents) if documents else "", name="registry credentials")


def with_registry_auth(config: Secret[str], path: str, hosts: Collection[str]) -> Secret[str]:
    """Return a machine config with a file's logins of these hosts appended."""
    documents = render_auth_documents(path, hosts)
    return Secret(f"{config.reveal()}---\n{documents.reveal()}", name=config.name) if documents else config
