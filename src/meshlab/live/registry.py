"""Read-only client for the OCI distribution API: does an image exist, and for which architectures?

It reads manifests and image configurations, never layers. Registries on loopback are contacted over plain HTTP.
"""

import ipaddress
import json
import re
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import urlencode, urljoin, urlsplit

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live.registry_auth import (
    DOCKER_HUB,
    REGISTRY_HOST_PATTERN,
    RegistryLogin,
    normalize_registry_host,
)
from meshlab.live.secret import Secret

_ACCEPTED_MEDIA_TYPES = (
    "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json,"
    " application/vnd.docker.distribution.manifest.list.v2+json,"
    " application/vnd.docker.distribution.manifest.v2+json, */*"
)
_PATH_COMPONENT_PATTERN = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_DIGEST_PATTERN = r"sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128}"
_IMAGE_NAME_PATTERN = re.compile(
    rf"({_PATH_COMPONENT_PATTERN}(?:/{_PATH_COMPONENT_PATTERN})*)(?::(\w[\w.-]{{0,127}}))?(?:@({_DIGEST_PATTERN}))?",
    re.ASCII,
)
_MAX_RESPONSE_BYTES = 4 * 2**20
_MAX_REDIRECTS = 5

Failure = Literal["invalid", "not-found", "denied", "unavailable"]


class RegistryError(LiveError):
    """An image could not be inspected.

    If `kind` is ``unavailable``, the nodes may still be able to pull the image. Any other kind means that they
    cannot.
    """

    def __init__(self, kind: Failure, message: str) -> None:
        super().__init__(message)
        self.kind: Failure = kind


@dataclass(frozen=True)
class ImageReference:
    """An image's registry endpoint, repository, and tag or digest.

    Examples
    --------
    >>> ImageReference.parse("busybox")
    ImageReference(host='registry-1.docker.io', repository='library/busybox', version='latest')
    """

    host: str
    repository: str
    version: str

    @classmethod
    def parse(cls, image: str) -> ImageReference:
        """Parse a reference as containerd does; raise `RegistryError` if it is invalid."""
        host, slash, name = image.partition("/")
        if not slash or not (re.search(r"[.:A-Z]", host) or host == "localhost"):
            host = DOCKER_HUB
            name = image
        match = _IMAGE_NAME_PATTERN.fullmatch(name)
        if match is None or not re.fullmatch(REGISTRY_HOST_PATTERN, host):
            raise RegistryError("invalid", "not a valid image reference")
        host = normalize_registry_host(host)
        repository = match[1]
        if host == DOCKER_HUB and "/" not in repository:
            repository = f"library/{repository}"
        # A digest (group 3) takes precedence over a tag (group 2).
        return cls(host, repository, match[3] or match[2] or "latest")

    @property
    def local(self) -> bool:
        """Whether the registry is on this machine."""
        return is_loopback(f"//{self.host}")


def is_loopback(url: str) -> bool:
    """Return whether a URL points to this machine, without resolving its host."""
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def fetch_architectures(
    image: ImageReference, login: RegistryLogin | None = None, *, timeout_s: float = 10.0
) -> frozenset[str]:
    """Return the architectures for which a registry has a Linux build of an image.

    Parameters
    ----------
    image
        The image to look up.
    login
        Sent only to the registry and to the token service that it names. None: anonymous access.
    timeout_s
        Connect and read timeout of each request, in seconds.

    Raises
    ------
    RegistryError
        The image is missing, access is denied, or there was no usable response.
    """
    repository = _Repository(image, login, timeout_s)
    try:
        manifest = repository.read(f"manifests/{image.version}")
        if "manifests" in manifest:
            platforms = [entry["platform"] for entry in manifest["manifests"] if "platform" in entry]
        elif re.fullmatch(_DIGEST_PATTERN, digest := manifest["config"]["digest"]):
            platforms = [repository.read(f"blobs/{digest}")]
        else:
            platforms = []
        if not platforms:
            raise RegistryError("unavailable", "the manifest names no platform")
        return frozenset(
            str(platform["architecture"])[:20] for platform in platforms if platform["os"] == "linux"
        )
    except AttributeError, KeyError, RecursionError, TypeError, ValueError:
        raise RegistryError("unavailable", f"{image.host} did not respond like an OCI registry") from None


@dataclass(frozen=True, repr=False)
class _Response:
    status: int
    challenge: str
    """The ``WWW-Authenticate`` header; empty if absent."""
    body: bytes


class _Repository:
    """GET requests to one repository. Errors never quote a response, which could echo a credential."""

    def __init__(self, image: ImageReference, login: RegistryLogin | None, timeout_s: float) -> None:
        self._image = image
        self._timeout_s = timeout_s
        self._basic_authorization = Secret(f"Basic {login.encoded.reveal()}" if login else "")
        self._authorization = Secret("")

    def read(self, path: str) -> Any:
        image = self._image
        url = f"{'http' if image.local else 'https'}://{image.host}/v2/{image.repository}/{path}"
        response = self._get(url, self._authorization)
        if response.status == 401:
            self._authorization = self._authenticate(response.challenge)
            response = self._get(url, self._authorization)
        if response.status == 404:
            raise RegistryError("not-found", f"not found in {image.host}")
        return self._decode(response)

    def _authenticate(self, challenge: str) -> Secret[str]:
        from requests.utils import parse_dict_header

        scheme, _, parameter_text = challenge.partition(" ")
        if scheme.lower() != "bearer":
            return self._basic_authorization
        parameters = {key.lower(): value or "" for key, value in parse_dict_header(parameter_text).items()}
        query = {
            "service": parameters.get("service", ""),
            "scope": f"repository:{self._image.repository}:pull",
        }
        url = parameters["realm"] + ("&" if "?" in parameters["realm"] else "?") + urlencode(query)
        token_response = self._decode(self._get(url, self._basic_authorization))
        return Secret(f"Bearer {token_response.get('token') or token_response['access_token']}")

    def _decode(self, response: _Response) -> Any:
        host = self._image.host
        # A 403 without the API's error list may come from a proxy or firewall that the nodes do not use.
        if response.status == 401 or (response.status == 403 and b'"errors"' in response.body):
            auth_description = (
                "with the given credentials" if self._basic_authorization else "without credentials"
            )
            raise RegistryError(
                "denied", f"{host} denies access {auth_description}, or the repository does not exist"
            )
        if response.status != 200:
            raise RegistryError("unavailable", f"{host} responded with HTTP {response.status}")
        return json.loads(response.body)

    def _get(self, url: str, authorization: Secret[str]) -> _Response:
        import requests
        import urllib3

        host = self._image.host
        origin = urlsplit(url).netloc
        for _ in range(_MAX_REDIRECTS):
            if not (is_loopback(url) if self._image.local else urlsplit(url).scheme == "https"):
                requirement = "on this machine" if self._image.local else "HTTPS"
                raise RegistryError("unavailable", f"{host} refers to a URL that is not {requirement}")
            headers = {"Accept": _ACCEPTED_MEDIA_TYPES}
            if authorization and urlsplit(url).netloc == origin:
                headers["Authorization"] = authorization.reveal()
            try:
                with log_call("registry", "GET", url) as call, requests.Session() as session:
                    session.trust_env = not self._image.local
                    session.auth = lambda request: request  # Keeps ~/.netrc out: the nodes do not have it.
                    with session.get(
                        url, headers=headers, timeout=self._timeout_s, allow_redirects=False, stream=True
                    ) as response:
                        call.status = response.status_code
                        if not response.is_redirect:
                            challenge = response.headers.get("WWW-Authenticate", "")
                            body = response.raw.read(_MAX_RESPONSE_BYTES, decode_content=True)
                            return _Response(response.status_code, challenge, body)
                        url = urljoin(url, response.headers["Location"])
            except (OSError, urllib3.exceptions.HTTPError) as error:
                problem = f"cannot reach {host} from this machine ({type(error).__name__})"
                raise RegistryError("unavailable", problem) from None
        raise RegistryError("unavailable", f"{host} redirects too many times")
