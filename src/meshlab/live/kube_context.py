"""Connect to a cluster the way kubectl does, from the user's kubeconfig files.

The loader of the `kubernetes` package (37.0) is not used. It takes ``current-context`` from the last file instead of
the first, ignores impersonation, writes private keys to temporary files and quotes credentials in its errors.
"""

import base64
import os
import ssl
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

import urllib3

from meshlab.base.errors import InputError
from meshlab.base.parsing import parse_yaml, read_bytes, read_text
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings
from meshlab.live.clients import without_userinfo
from meshlab.live.credential_plugin import CredentialPlugin
from meshlab.live.key_pair import load_key_pair
from meshlab.live.kubernetes_transport import POOL_SIZE, KubernetesError

_KUBECONFIG_HINT = (
    "pass the file that kubectl uses; `talosctl kubeconfig` or `omnictl kubeconfig` creates one"
)


class _KubeconfigEntry(NamedTuple):
    """A cluster, user or context, and the file that defines it."""

    values: dict[str, Any]
    file: Path

    def __repr__(self) -> str:
        return f"<entry of {self.file}>"

    def get_string(self, key: str) -> str:
        return as_string(self.values.get(key))

    def make_error(self, key: str, message: str, hint: str = _KUBECONFIG_HINT) -> InputError:
        # `parse_yaml` records the (line, column) of each key in `places`.
        line, _ = getattr(self.values, "places", {}).get(key, (0, 0))
        return InputError.single(self.file, message, hint, line)

    def read_pem(self, key: str) -> bytes:
        """Return the value of ``KEY-data``, or else the content of the file that ``KEY`` names."""
        if encoded := self.get_string(f"{key}-data"):
            try:
                return base64.b64decode("".join(encoded.split()), validate=True)
            except ValueError:
                hint = "export the kubeconfig with `kubectl config view --raw`"
                raise self.make_error(f"{key}-data", f"{key}-data is not base64", hint) from None
        if not self.get_string(key):
            return b""
        try:
            return read_bytes(self.file.parent / self.get_string(key))
        except InputError:  # the value may be a key that was pasted into the wrong field
            raise self.make_error(key, f"the file named by {key} cannot be read", "check the path") from None


class KubeContext:
    """One kubeconfig context: the server's URL, a connection pool, and the headers that authenticate a request."""

    def __init__(
        self, name: str, cluster_name: str, cluster: _KubeconfigEntry, user: _KubeconfigEntry
    ) -> None:
        self.name = name
        self.cluster_name = cluster_name
        self.server = without_userinfo(cluster.get_string("server")).rstrip("/")
        if not self.server.startswith(("https://", "http://")):
            raise cluster.make_error(
                "server", f"the server of cluster {cluster_name!r} is not an https:// URL"
            )
        if user.values.get("auth-provider"):
            hint = "use an exec plugin such as kubelogin, or pass kubernetes.config.new_client_from_config()"
            raise user.make_error("auth-provider", "auth-provider is not supported", hint)
        self._user = user
        self._tls = _create_tls_context(cluster, user)
        self._lock = threading.Lock()
        self._plugin = None
        if settings := as_mapping(user.values.get("exec")):
            self._plugin = CredentialPlugin(settings, user.file.parent, _build_cluster_info(cluster))
        self.pool = _create_pool(self.server, cluster, self._tls)

    def __repr__(self) -> str:
        return f"<KubeContext {self.name} at {self.server}>"

    def headers(self) -> Mapping[str, str]:
        """Return the request headers. This runs the credential plugin if its last credential has expired."""
        headers = urllib3.HTTPHeaderDict({"User-Agent": "meshlab"})
        # Like kubectl, send no credential over plain HTTP.
        if self.server.startswith("https:") and (token := self._get_token()):
            headers["Authorization"] = f"Bearer {token}"
        for key, header in (("as", "Impersonate-User"), ("as-uid", "Impersonate-Uid")):
            if self._user.get_string(key):
                headers[header] = self._user.get_string(key)
        for group in as_strings(self._user.values.get("as-groups")):
            headers.add("Impersonate-Group", group)
        return headers

    def expire(self) -> None:
        """Discard the plugin's credential after the server has rejected it."""
        if self._plugin is not None:
            self._plugin.expires_at = 0.0

    def _get_token(self) -> str:
        if file := self._user.get_string("tokenFile"):
            return read_text(self._user.file.parent / file).strip()
        if self._plugin is None or self._user.get_string("token"):
            return self._user.get_string("token").strip()
        with self._lock:
            if self._plugin.expired:
                self._plugin.run()
                self._load_plugin_certificate(self._plugin)
            return self._plugin.token.reveal()

    def _load_plugin_certificate(self, plugin: CredentialPlugin) -> None:
        if not plugin.certificate:
            return
        try:
            load_key_pair(self._tls, plugin.certificate.encode(), plugin.key.reveal_bytes())
        except ValueError as error:
            self.expire()
            raise KubernetesError(f"credential plugin: {error}", 401, "Unauthorized") from None
        self.pool.clear()  # open connections still use the previous certificate


def load_context(file: str | os.PathLike[str] | None = None, context: str | None = None) -> KubeContext:
    """Read a context, by default the current one, from a file, ``$KUBECONFIG`` or ``~/.kube/config``.

    No request is sent and no plugin is run. Among several files, the first definition of each name wins.

    Raises
    ------
    InputError
        A file is missing or invalid, or does not have the context.
    """
    paths = _default_paths() if file is None else [Path(file).expanduser().absolute()]
    sections: dict[str, dict[str, _KubeconfigEntry]] = {"context": {}, "cluster": {}, "user": {}}
    for path in paths:
        document = _read_document(path)
        context = context or as_string(document.get("current-context"))
        for section, entries in sections.items():
            for item in as_mappings(document.get(f"{section}s")):
                entries.setdefault(
                    str(item.get("name")), _KubeconfigEntry(as_mapping(item.get(section)), path)
                )
    if not sections["context"]:
        raise InputError.single(paths[0], "is not a kubeconfig, or has no contexts", _KUBECONFIG_HINT)
    if context is None or context not in sections["context"]:
        problem = f"has no context {context!r}" if context else "has no current context"
        raise InputError.single(paths[0], problem, f"choose one of: {', '.join(sections['context'])}")
    context_entry = sections["context"][context]
    # A context may omit the user.
    sections["user"].setdefault("", _KubeconfigEntry({}, context_entry.file))
    for section in ("cluster", "user"):
        if context_entry.get_string(section) not in sections[section]:
            message = (
                f"context {context!r} refers to the undefined {section} {context_entry.get_string(section)!r}"
            )
            raise context_entry.make_error(section, message)
    cluster = sections["cluster"][context_entry.get_string("cluster")]
    return KubeContext(
        context,
        context_entry.get_string("cluster"),
        cluster,
        sections["user"][context_entry.get_string("user")],
    )


def _default_paths() -> list[Path]:
    names = (os.environ.get("KUBECONFIG") or "~/.kube/config").split(os.pathsep)
    paths = [Path(name).expanduser().absolute() for name in names]
    return [path for path in paths if path.is_file()] or paths[:1]


def _read_document(path: Path) -> dict[str, Any]:
    content = read_text(path, hint=_KUBECONFIG_HINT)
    try:
        return as_mapping(parse_yaml(content, str(path), unique=False))
    except InputError as error:  # the parser's message may quote a token
        raise InputError.single(path, "is not valid YAML", _KUBECONFIG_HINT, error.problems[0].line) from None


def _create_tls_context(cluster: _KubeconfigEntry, user: _KubeconfigEntry) -> ssl.SSLContext:
    try:
        tls = ssl.create_default_context(cadata=cluster.read_pem("certificate-authority").decode() or None)
    except ssl.SSLError, ValueError, TypeError:
        raise cluster.make_error("certificate-authority-data", "the CA certificate is invalid") from None
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # see `Kubeconfig.create_tls_context`
    if cluster.values.get("insecure-skip-tls-verify") is True:
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
    if certificate := user.read_pem("client-certificate"):
        try:
            load_key_pair(tls, certificate, user.read_pem("client-key"))
        except ValueError as error:
            raise user.make_error("client-key-data", str(error)) from None
    return tls


def _build_cluster_info(cluster: _KubeconfigEntry) -> dict[str, Any]:
    """Return the ``spec.cluster`` of an ExecCredential."""
    keys = ("server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url")
    info = {key: cluster.values[key] for key in keys if key in cluster.values}
    info["certificate-authority-data"] = base64.b64encode(cluster.read_pem("certificate-authority")).decode()
    for extension in as_mappings(cluster.values.get("extensions")):
        if extension.get("name") == "client.authentication.k8s.io/exec":
            info["config"] = extension.get("extension")
    return info


def _create_pool(server: str, cluster: _KubeconfigEntry, tls: ssl.SSLContext) -> urllib3.PoolManager:
    options: dict[str, Any] = {"maxsize": POOL_SIZE, "ssl_context": tls, "cert_reqs": tls.verify_mode}
    if name := cluster.get_string("tls-server-name"):
        options["server_hostname"] = name
    try:
        proxy = cluster.get_string("proxy-url") or _get_environment_proxy(server)
        return _create_proxy_pool(proxy, options) if proxy else urllib3.PoolManager(**options)
    except ValueError:
        raise cluster.make_error("server", "the URL of the server or of its proxy is invalid") from None
    except ImportError:
        raise cluster.make_error("proxy-url", "a SOCKS proxy needs PySocks", "pip install pysocks") from None


def _get_environment_proxy(server: str) -> str:
    """Apply ``HTTPS_PROXY`` and ``NO_PROXY``, which may list CIDRs. Loopback is never proxied, as in kubectl."""
    from requests.utils import get_environ_proxies

    url = urlsplit(server)
    if url.hostname in ("localhost", "::1") or str(url.hostname).startswith("127."):
        return ""
    return str(get_environ_proxies(server).get(url.scheme, ""))


def _create_proxy_pool(proxy: str, options: dict[str, Any]) -> urllib3.PoolManager:
    if proxy.startswith("socks5"):
        from urllib3.contrib.socks import SOCKSProxyManager

        return SOCKSProxyManager(proxy.replace("socks5:", "socks5h:"), **options)
    url = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
    login = unquote(f"{url.username}:{url.password or ''}") if url.username else None
    headers = urllib3.make_headers(proxy_basic_auth=login)
    return urllib3.ProxyManager(without_userinfo(url.geturl()), proxy_headers=headers, **options)
