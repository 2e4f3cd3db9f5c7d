"""Extract versions, the CNI, CIDRs, the Vault seal and disabled features from a document's prose."""

import re
from collections.abc import Iterator
from typing import Any

from meshlab.importers.diagrams.label_fields import find_cidrs, instance_types
from meshlab.importers.diagrams.names import BOTH_ROLES
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model import components as model

_CNI = {
    "flannel": "flannel",
    "cilium": "cilium",
    "calico": "calico",
    **dict.fromkeys(("antrea", "weave net", "canal", "kube-ovn", "kube-router"), "other"),
}
_NEGATION_BEFORE = (
    r"\b(?:no|not|never|without|instead of|rather than|"
    r"replac(?:es?|ing)|disabl(?:es?|ed|ing)|drop(?:s|ped)?)\b"
)
_NEGATION_AFTER = r"\b(?:not|never|off|disabled|unused|removed|replaced|dropped|gone)\b"
_VERSION = r"\s*(?:linux|os)?\s*(?:version|release)?\s*[-:=(|]?\s*v?(\d+\.\d+(?:\.\d+(?:-[a-z]+\.\d+)?)?)(?![\w.]*\d)"
_SENTENCE_BOUNDARY = re.compile(r"(?<=[.;!?])\s+|\n\s*\n|\n\s*[-*#|]|\s+[-–—]\s+")
_CIDR_REGEX = r"\d+(?:\.\d+){3}/\d+"
_BOTH_ROLES = re.compile(
    rf"(?:^|[;|])[^;|]{{0,30}}?(?:{BOTH_ROLES.pattern})\W{{0,5}}(?:[;|]|$)", re.IGNORECASE
)
"""Matches a label line or table cell, but not a sentence about masters and workers."""
_ROLES = {"control-plane": r"\b(?:control[- ]?planes?|masters?)\b", "worker": r"\bworkers?\b"}
_KMS = re.compile(r"\b(?:aws[- ]?kms|awskms|amazon kms)\b", re.IGNORECASE)
_SHAMIR = re.compile(r"shamir|unseal keys|key shares|by hand|manual", re.IGNORECASE)


class DesignProse:
    """The prose of a design, sentence by sentence."""

    def __init__(self, text: str, file: str = "") -> None:
        text = re.sub(r"\*\*|__|`", "", text.replace("\u2011", "-").replace("\u00a0", " "))
        self.text = re.sub(r"\s+", " ", text)
        self.file = file
        self.sentences = [
            re.sub(r"\s+", " ", part) for part in _SENTENCE_BOUNDARY.split(text) if part and part.strip()
        ]

    def affirms(self, pattern: str) -> bool:
        """Return whether any sentence mentions the pattern without negating it."""
        return any(not _is_negated(sentence, pattern) for sentence in self._find_sentences(pattern))

    def denies(self, pattern: str) -> bool:
        """Return whether the pattern is mentioned, and always negated."""
        mentions = list(self._find_sentences(pattern))
        return bool(mentions) and all(_is_negated(sentence, pattern) for sentence in mentions)

    def _find_sentences(self, pattern: str) -> Iterator[str]:
        return (sentence for sentence in self.sentences if re.search(pattern, sentence, re.IGNORECASE))

    def prefix(self) -> int:
        """Return the overlay's claimed prefix length: 24 in "a single, private /24 overlay"."""
        match = re.search(r"/(\d{1,3})\s+(?:overlay|mesh|network|subnet)", self.text)
        return int(match[1]) if match and int(match[1]) <= 128 else 0

    def omni_holds_keys(self) -> bool | None:
        """Return whether Omni holds the disk encryption keys, or None if encryption is not mentioned."""
        mentions = [
            sentence
            for sentence in self._find_sentences(r"\bdis[ck]s?\b|\bvolumes?\b|\bluks")
            if re.search(r"encrypt", sentence, re.IGNORECASE)
        ]
        if not mentions:
            return None
        return any(
            re.search(r"\bomni\b", sentence, re.I) and not _is_negated(sentence, r"\bomni\b")
            for sentence in mentions
        )

    def instance_types(self) -> dict[str, str]:
        """Return each role's instance type, if the sentences about that role name exactly one."""
        types_by_role: dict[str, set[str]] = {}
        for sentence in self.sentences:
            roles = [role for role, name in _ROLES.items() if re.search(name, sentence, re.IGNORECASE)]
            if len(roles) == 1:
                types_by_role.setdefault(roles[0], set()).update(instance_types(sentence))
        return {role: types.pop() for role, types in types_by_role.items() if len(types) == 1}

    def build_spec(self, *, vault: bool = True) -> PartialSpec:
        """Return the settings in the prose. Pass ``vault=False`` if Vault runs outside the cluster."""
        gaps: list[str] = []
        versions = dict(self._versions(gaps))
        cni = {_CNI[name] for name in _CNI if self.affirms(rf"\b{name}\b")}
        if len(cni) == 1:
            versions["cni"] = cni.pop()
        networks = dict(self._networks())
        components = [part for part in (self._overlay(), self._vault() if vault else None) if part]
        absent = {model.Overlay, model.Discovery} if self.denies(r"\bkubespan\b") else set()
        return PartialSpec(
            tuple(part for part in components if part.kind not in absent),
            versions,
            networks,
            {"allow_scheduling": True} if _BOTH_ROLES.search(self.text) else {},
            absent=frozenset(absent),
            gaps=tuple(gaps),
        )

    def _versions(self, gaps: list[str]) -> Iterator[tuple[str, str]]:
        for key, name in (("talos", "talos"), ("kubernetes", "(?:kubernetes|k8s)")):
            versions = dict.fromkeys(re.findall(rf"\b{name}{_VERSION}", self.text, re.IGNORECASE))
            if len(versions) != 1:
                continue
            (version,) = versions
            if version.count(".") == 1:
                gaps.append(
                    f"{key}: {self.file} specifies {version} without a patch version; assuming {version}.0"
                )
                version += ".0"
            yield key, f"v{version}"

    def _networks(self) -> Iterator[tuple[str, Any]]:
        for key, name in (("pods", r"\bpods?\b"), ("services", r"\bservices?\b")):
            name_then_cidr = rf"{name}[^.;\n\d]{{0,30}}({_CIDR_REGEX})"
            cidr_pattern = rf"{name_then_cidr}|({_CIDR_REGEX})\s+(?:for|as|is)[^.;\d]{{0,15}}{name}"
            match = re.search(cidr_pattern, self.text, re.IGNORECASE)
            if match and find_cidrs(match[1] or match[2]):
                yield key, match[1] or match[2]
        endpoint = re.search(r"https://[\w.-]+:6443(?![\w/])", self.text)
        if endpoint:
            yield "endpoint", endpoint[0]
        mtu = [
            self._mtu(sentence)
            for sentence in self._find_sentences(r"\bmtu\b")
            if re.search(r"\b(?:pods?|cni|cilium|flannel|calico)\b", sentence, re.I)
        ]
        if any(mtu):
            yield "pod_mtu", next(filter(None, mtu))

    def _mtu(self, sentence: str) -> int:
        number = re.search(
            r"\bmtu\b[^\d.;]{0,25}(\d{4})\b|(\d{4})[^\d.;]{0,12}\bmtu\b", sentence, re.IGNORECASE
        )
        value = int(number[1] or number[2]) if number else 0
        return value if 576 <= value <= 9216 else 0

    def _overlay(self) -> PartialComponent | None:
        if not self.affirms(r"\bkubespan\b|\bwireguard\b"):
            return None
        fields: dict[str, Any] = {}
        if self.prefix():
            fields["claimed_prefix"] = self.prefix()
        for sentence in self._find_sentences(r"\bmtu\b"):
            value = self._mtu(sentence)
            if value >= 1280 and re.search(r"kubespan|wireguard|overlay|tunnel", sentence, re.IGNORECASE):
                fields["mtu"] = value
        return PartialComponent(model.Overlay, "kubespan", fields, self.file)

    def _vault(self) -> PartialComponent | None:
        if not self.affirms(r"\b(?:vault|openbao)\b"):
            return None
        fields: dict[str, Any] = {"role": "vault"}
        seal_sentences = [
            s for s in self._find_sentences(r"seal") if re.search(r"\bvault|openbao|unseal", s, re.IGNORECASE)
        ]
        if any(_KMS.search(one) and not _is_negated(one, _KMS.pattern) for one in seal_sentences):
            fields["seal"] = "awskms"
        elif any(map(_SHAMIR.search, seal_sentences)):
            fields["seal"] = "shamir"
        return PartialComponent(model.Workload, "vault-server", fields, self.file)


def _is_negated(sentence: str, pattern: str) -> bool:
    """Return whether a sentence negates the pattern: "no X", "X is off", "Y instead of X"."""
    match = re.search(pattern, sentence, re.IGNORECASE)
    if match is None:
        return False
    preceding_text = sentence[max(0, match.start() - 40) : match.start()]
    following_text = sentence[match.end() : match.end() + 40]
    negation = re.search(rf"{_NEGATION_BEFORE}(?:\W+\w+){{0,2}}\W*$", preceding_text, re.IGNORECASE)
    return bool(
        negation or re.match(rf"(?:\W+\w+){{0,3}}?\W+{_NEGATION_AFTER}", following_text, re.IGNORECASE)
    )
