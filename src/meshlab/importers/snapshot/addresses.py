"""Find the in-cluster addresses in a container's environment, arguments and configuration files.

An environment value is masked when it is read, and its addresses are the only part that a snapshot keeps. The patterns
therefore accept only values that cannot be mistaken for a credential.
"""

import re
from collections.abc import Container, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import pairwise
from typing import Any

from meshlab.base.masking.text import MASK
from meshlab.base.masking.vocabulary import CREDENTIAL_NAME_PATTERN
from meshlab.base.parsing.coercion import as_mappings, as_string, as_strings

BARE_NAME_KEY = "bareName"
"""Marks a variable whose value has no scheme or port, so that only the cluster's names show it to be an address."""
_BARE_NAMES_PATTERN = re.compile(r"[a-z][^:=@]*")
_MAX_VALUE_LENGTH = 4096
_LABEL = r"[a-z][a-z0-9-]{0,62}"
_ADDRESS_PATTERN = re.compile(
    rf"(?P<host>{_LABEL}(?:\.{_LABEL}){{1,2}}\.svc(?:\.{_LABEL}){{0,4}}\.?"
    rf"|(?:{_LABEL}-[0-9]{{1,4}}\.)?{_LABEL}(?:\.{_LABEL})?"
    r"|(?:10|100|172|192)(?:\.[0-9]{1,3}){3})(?P<port>:[0-9]{1,5})?"
)
# A second "@" leaves it open where the password ends, so such a value does not match.
_URL_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9+:_]{1,30}:///?(?:[^@/?#;\s]*@)?([^@/?#;\s]+)(?:[/?#;][^@]*)?")
_URL_SEPARATOR_PATTERN = re.compile(r"[,\s]\s*(?=[A-Za-z]{2,20}://)")
_GO_DSN_PATTERN = re.compile(r"@tcp\(([^()]+)\)/")
_KEYWORD_DSN_PATTERN = re.compile(r"(?:^|[ ;])(?:host|server|data source)=([^\s;,]+)", re.IGNORECASE)
_HOST_NAME_PATTERN = re.compile(r"(?:host|hostname|addr|address)(?:e?s)?$", re.IGNORECASE)
_ADDRESS_NAME_PATTERN = re.compile(
    r"(?:endpoint|server|ur[il]|broker|upstream|backend|service|target|node|connect)s?$", re.IGNORECASE
)
_INBOUND_NAME_PATTERN = re.compile(
    r"no.?proxy|allowed|trusted|cors|origins|advertise|listen|(?:^|[_-])bind|issuer|audience", re.IGNORECASE
)
"""Settings that name callers or the program itself."""
_POSSIBLE_RANDOM_PATTERN = re.compile(r"[a-z][0-9]+[a-z]+[0-9]|[0-9]{6}")
_WORD_SEPARATOR_PATTERN = re.compile(r"""[\s"'`;|]+""")
_FILE_WORD_PATTERN = re.compile(r"""[^\s"'`;|,=<>{}\[\]]+""")
_COMMENT_PATTERN = re.compile(r"(?:^|\s)(?:#|//).*|^\s*;.*")
_PORT_PATTERN = re.compile(r":[0-9]{2,5}(?:/|$)")
_MAX_FILE_ADDRESSES = 100


def record_addresses(variable: dict[str, Any]) -> None:
    """Store the addresses in a variable's value beside it, before the value is masked."""
    name = str(variable.get("name"))
    if CREDENTIAL_NAME_PATTERN.search(name):
        return
    addresses = extract_addresses(name, str(variable["value"]))
    if kept := [address for address in addresses if not _POSSIBLE_RANDOM_PATTERN.search(address)]:
        variable["address"] = kept[0]
        if kept[1:]:
            variable["otherAddresses"] = kept[1:]
        if _BARE_NAMES_PATTERN.fullmatch(str(variable["value"]).strip()) and ".svc" not in kept[0]:
            variable[BARE_NAME_KEY] = True


def list_recorded_addresses(variable: Mapping[str, Any]) -> list[str]:
    """Return what `record_addresses` stored."""
    address = as_string(variable.get("address"))
    return [address, *as_strings(variable.get("otherAddresses"))] if address else []


def consist_of_known_names(addresses: Iterable[str], known_names: Container[str]) -> bool:
    """Return whether each label of each address is the name of an object or a namespace."""
    return all(
        label in known_names for address in addresses for label in address.partition(":")[0].split(".")
    )


def without_unconfirmed_names(value: Any, known_names: Container[str]) -> Any:
    """Return a copy of an object without the bare names that no object or namespace has. They may be passwords."""
    if isinstance(value, list):
        return [without_unconfirmed_names(item, known_names) for item in value]
    if not isinstance(value, dict):
        return value
    if value.get(BARE_NAME_KEY) is True and not consist_of_known_names(
        list_recorded_addresses(value), known_names
    ):
        return {key: value[key] for key in ("name", "value") if key in value}
    return {key: without_unconfirmed_names(child, known_names) for key, child in value.items()}


def may_hold_address(name: str) -> bool:
    """Return whether the name of a setting suggests that its value is an address or a connection string."""
    is_connection_string = name.lower().endswith(("dsn", "connection_string"))
    return is_connection_string or bool(_HOST_NAME_PATTERN.search(name) or _ADDRESS_NAME_PATTERN.search(name))


def extract_addresses(name: str, value: str) -> list[str]:
    """Return each ``host[:port]`` in a setting that could belong to a Service.

    Examples
    --------
    >>> extract_addresses("DATABASE", "postgres://ann:hunter2@db.shop:5432/orders")
    ['db.shop:5432']
    >>> extract_addresses("PGHOST", "db"), extract_addresses("PGUSER", "db")
    (['db'], [])
    """
    if len(value) > _MAX_VALUE_LENGTH or _INBOUND_NAME_PATTERN.search(name):
        return []
    urls = [_URL_PATTERN.fullmatch(part) for part in _URL_SEPARATOR_PATTERN.split(value.strip())]
    if all(urls):
        hosts = [url[1] for url in urls if url]
    else:
        hosts = _GO_DSN_PATTERN.findall(value) or _KEYWORD_DSN_PATTERN.findall(value)
    if not hosts and "@" in value:
        return []
    is_address = hosts or _HOST_NAME_PATTERN.search(name) or _ADDRESS_NAME_PATTERN.search(name)
    addresses = []
    for part in (",".join(hosts) or value.partition("/")[0]).split(","):
        match = _ADDRESS_PATTERN.fullmatch(part.strip())
        if match is None:
            break
        if is_address or ".svc" in part or (match["port"] and match["host"] in name.lower()):
            addresses.append(match[0])
    return addresses


def find_file_addresses(text: str) -> list[str]:
    """Return the possible addresses in a configuration file of any format. Only a Service's name confirms one.

    Examples
    --------
    >>> find_file_addresses("proxy_pass http://api:8000;  # was old:80\\nreplicaof cache 6379\\nhost = db")
    ['api:8000', 'cache:6379', 'db']
    """
    addresses = []
    for line in text.splitlines():
        words = _FILE_WORD_PATTERN.findall(_COMMENT_PATTERN.sub("", line[:_MAX_VALUE_LENGTH]))
        words = [word.rstrip(":") for word in words if word != ":"]
        for name, word, following in zip(["", *words], words, [*words[1:], ""], strict=False):
            is_directive = name.endswith("_pass")  # as in nginx's proxy_pass
            if CREDENTIAL_NAME_PATTERN.search(name) and not is_directive:
                continue
            value = f"{word}:{following}" if name.endswith(("replicaof", "slaveof")) else word
            # A port shows that the value is an address, so `extract_addresses` gets a name that says so.
            setting = f"{name} host" if _PORT_PATTERN.search(value) else name
            addresses += extract_addresses(setting, value)
    return list(dict.fromkeys(addresses))[:_MAX_FILE_ADDRESSES]


def iter_container_addresses(container: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """Yield ``env`` or ``arg``, the variable or flag, and the address, for each address of a masked container."""
    for variable in as_mappings(container.get("env")):
        for address in list_recorded_addresses(variable):
            yield "env", as_string(variable.get("name")), address
    if arguments := (*as_strings(container.get("command")), *as_strings(container.get("args"))):
        for flag, address in _find_argument_addresses(" ".join(arguments)):
            yield "arg", flag, address


@lru_cache(4096)
def _find_argument_addresses(command: str) -> tuple[tuple[str, str], ...]:
    """Return the flag, which may be empty, and the address. Replicas repeat their arguments, hence the cache."""
    found = []
    for previous, word in pairwise(["", *_WORD_SEPARATOR_PATTERN.split(command.replace(MASK, "_"))]):
        flag, has_value, value = word.partition("=")
        if not has_value or ":" in flag:  # The whole word is a value, possibly of the flag before it.
            flag = previous if re.fullmatch(r"-[\w.-]+", previous) else ""
            value = word
        # Arguments stay in the snapshot anyway, so a port is evidence enough. -h is psql's, and -z is netcat's.
        is_host = flag in ("-h", "-z") or _PORT_PATTERN.search(value)
        name = f"{flag} host" if is_host else flag
        found += [(flag, address) for address in extract_addresses(name, value)]
    return tuple(found)
