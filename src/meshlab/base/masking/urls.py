"""Locate API keys in the path and query of a URL, where RPC providers and webhooks put them."""

import re

from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.vocabulary import BASE58_ADDRESS, HASH_WORDS, HEX_OR_UUID, PREFIXED_ADDRESS

_PARAMETER = (
    rb"(?:[?&;]|\\u0026)(?:[\w-]*(?:key|signature|secret|credential)|k|p|sig|code|auth|pass|pwd|appid)="
)
_KEY_PREFIX = rb"(?:/v[0-9]|/(?:web)?hooks?|/keys?|/ping)/"
KEYED_HOSTS = (
    rb"(?:infura\.io|alchemy(?:api)?\.(?:com|io)|quiknode\.pro|ankr\.com|chainstack\.com|getblock\.io|rpcpool\.com"
    rb"|hooks\.[a-z]+\.com|discord(?:app)?\.com|api\.telegram\.org|hc-ping\.com|webhook\.office\.com)(?::[0-9]+)?/"
)
_MIXED_CASE = rb"[/=](?-i:[\w-]*(?:[A-Z][\w-]*[0-9]|[0-9][\w-]*[A-Z]))"
URL_KEY_PREFILTER = rb"[^ \t\"']*(?:%b|%b[a-z]*[0-9]|%b|%b|\b[0-9a-f]{8}[0-9a-f-]{4})" % (
    _PARAMETER,
    _KEY_PREFIX,
    KEYED_HOSTS,
    _MIXED_CASE,
)
"""An RE2-compatible regex for what follows ``://`` in a URL that may have a key."""

_KEY_PATTERNS = (
    re.compile(_PARAMETER + rb"([^&#\\]*[^&#\\:,;.)\]])", re.IGNORECASE),
    re.compile(KEYED_HOSTS + rb"([\w/:@+-]*\w)"),
    re.compile(_KEY_PREFIX + rb"((?=[a-z]*\d)(?=\d*[a-z])[a-z\d]{8,})/?(?![\w./-])"),
    re.compile(rb"(?<=://)([0-9a-f]{32})\.(?![\w.-]*amazonaws)"),
)
_MIXED_CASE_PATTERN = re.compile(
    rb"(?<!/)[/=]((?=[\w-]*[A-Z])(?=[\w-]*[a-z])(?=[\w-]*\d)[\w-]{8,}+)(?!\.\w|[%=])"
)
"""A key or an address on a chain. Names of Kubernetes objects and images are in lower case."""
_ADDRESS_PATTERN = re.compile(
    rb"(?:[/=](?:%b)|(?i:account|address|asset|contract|mint|owner|program|/token|validator|wallet)(?:e?s)?[/=]%b)\Z"
    % (PREFIXED_ADDRESS, BASE58_ADDRESS)
)
"""A provider's key can have the form of a Solana address, so that needs the name of a resource before it."""
_HOST_KEY_PATTERN = re.compile(rb"(?<=://)%b(?![\w.@:-]*\w)" % HEX_OR_UUID)
"""A key in place of the host. The scheme then names the provider, as in eRPC's ``infura://KEY``."""
_ID_SCHEME_PATTERN = re.compile(
    rb"(?i)(?:containerd|docker|cri-o|podman|enode|(?:\b|provider_?|u)id\W{1,20}[\w-]+)://\Z"
)
"""Kubernetes writes the IDs of containers and machines in the same way."""
_LEADING_KEY_PATTERN = re.compile(rb"[^/]*(?:/[\w-]{1,30}){0,4}?(?<![a-z]{3}s)/(%b)(?![\w.-])" % HEX_OR_UUID)
"""A key near the start of a path. After a plural such as ``/orders/``, it is the ID of a resource."""
_HASH_PATH_PATTERN = re.compile(rb"/[\w-]*(?:%b|blob|tree)[\w-]*/$" % HASH_WORDS.encode(), re.IGNORECASE)
_REGISTRY_PATH_PATTERN = re.compile(rb"/v2/[^?]+/(?:manifests|blobs)/[^?]*")


def find_url_keys(url: re.Match[bytes]) -> list[Span]:
    """Return the keys in the ``secret`` group, which is a URL without its scheme, or only its path."""
    start, end = url.span("secret")
    if image := _REGISTRY_PATH_PATTERN.search(url.string, start, end):
        start = image.end()  # A tag can look like a key, and may be why a pull failed.
    keys = {key.span(1) for pattern in _KEY_PATTERNS for key in pattern.finditer(url.string, start, end)}
    if leading_key := _LEADING_KEY_PATTERN.match(url.string, start, end):
        keys.add(leading_key.span(1))
    for word in _MIXED_CASE_PATTERN.finditer(url.string, start, end):
        if not _ADDRESS_PATTERN.search(url.string, max(start, word.start() - 12), word.end()):
            keys.add(word.span(1))
    host_key = _HOST_KEY_PATTERN.match(url.string, start, end)
    if host_key and not _ID_SCHEME_PATTERN.search(url.string, max(start - 60, 0), start):
        keys.add(host_key.span())
    return sorted(
        key for key in keys if not _HASH_PATH_PATTERN.search(url.string, max(start, key[0] - 40), key[0])
    )
