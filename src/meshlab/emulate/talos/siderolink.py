"""Read an emulated machine's SideroLink settings from its kernel arguments or user data.

SideroLink is the tunnel through which a Talos machine joins Omni.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import parse_qs, urlsplit, urlunsplit

from meshlab.live import yaml_text
from meshlab.live.secret import Secret

KERNEL_ARGUMENT_PREFIX = "siderolink.api="


@dataclass(frozen=True)
class SideroLink:
    """Omni's SideroLink URL and join token."""

    url: str
    token: Secret[str]


def find_siderolink(arguments: Iterable[str], user_data: Secret[str] | str | None) -> SideroLink | None:
    """Return the SideroLink settings, or None if there are none. Kernel arguments take precedence."""
    urls = [
        argument.removeprefix(KERNEL_ARGUMENT_PREFIX)
        for argument in arguments
        if argument.startswith(KERNEL_ARGUMENT_PREFIX)
    ]
    if user_data is not None:
        text = user_data.reveal() if isinstance(user_data, Secret) else user_data
        urls += [
            str(document["apiUrl"])
            for document in _parse_documents(text)
            if document.get("kind") == "SideroLinkConfig"
        ]
    if not urls:
        return None
    parts = urlsplit(urls[0])
    token = parse_qs(parts.query).get("jointoken", [""])[0]
    return SideroLink(
        urlunsplit((parts.scheme, parts.netloc, parts.path, "", "")), Secret(token, name="join token")
    )


def is_complete(text: str) -> bool:
    """Return whether a configuration can boot a machine. Without the v1alpha1 document it stays in maintenance mode."""
    documents = _parse_documents(text)
    # Only the v1alpha1 document has no `kind`. Unparsable text counts as complete, so validation rejects it.
    return not documents or any("kind" not in document for document in documents)


def _parse_documents(text: str) -> list[dict[str, object]]:
    try:
        return [document for document in yaml_text.load_all(text) if isinstance(document, dict)]
    except ValueError:
        return []
