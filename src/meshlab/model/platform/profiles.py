"""The profiles of platform software: how to recognise it, and how it behaves when nodes fail.

The bundled profiles are in ``data/platform.yaml``. A spec adds or changes profiles under `profiles`.
"""

import fnmatch
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Any, Literal, NamedTuple

from meshlab.base.parsing import parse_yaml, read_text, strip_positions
from meshlab.base.units import parse_with_unit
from meshlab.model.components import Controller, Workload
from meshlab.model.constraints import Labels, VolumeType, matches_selector
from meshlab.model.data_files import data_file
from meshlab.model.image_names import split_tag
from meshlab.model.platform.health_checks import HealthCheck

NO_SOFTWARE = "none"
"""The value of a workload's `software` that turns recognition off."""
UNKNOWN_STATEFUL = "unknown-stateful"
"""The profile that an import gives to replicated stateful pods that no other profile recognises."""
_DURATION_KEYS = ("failover", "switchover")


class PodIdentity(NamedTuple):
    """The fields of a workload by which its software is recognised."""

    name: str
    image: str
    labels: Labels
    controller: Controller


@dataclass(frozen=True, kw_only=True)
class PlatformProfile:
    """One kind of pods or volumes.

    `model.spec.schemas.profiles.ProfileSpec` describes each field. Times are in seconds.
    """

    name: str
    images: tuple[str, ...] = ()
    selectors: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    controllers: tuple[Controller, ...] = ()
    spans_workloads: bool = False
    quorum: Literal["one", "majority", "all"] = "one"
    failover: float = 0.0
    switchover: float = 0.0
    operator: str = ""
    leader_selector: str = ""
    dependents: Literal["none", "applications", "new-pods"] = "none"
    system: bool = False
    budget_per_node: bool = False
    drivers: tuple[str, ...] = ()
    attachment: VolumeType = "attached"
    ignored_paths: tuple[str, ...] = ()
    replicas: int = 1
    replicas_parameter: str = ""
    min_replicas: Literal["one", "half"] = "one"
    stored_on: tuple[str, ...] = ()
    spreads_over_zones: bool = False
    raw_devices: bool = False
    usable_share: float = 1.0
    needs: tuple[str, ...] = ()
    health_checks: tuple[HealthCheck, ...] = ()
    note: str = ""
    source: str = ""

    def recognises(self, workload: PodIdentity) -> bool:
        """Return whether a workload's image, labels or name identify this software."""
        if self.controllers and workload.controller not in self.controllers:
            return False
        if matches_any(self.names, workload.name):
            return True
        if self.images and any(matches_any(self.images, path) for path in _list_image_paths(workload.image)):
            return True
        return any(matches_selector(selector, dict(workload.labels)) for selector in self.selectors)

    def count_required_pods(self, pods: int) -> int:
        """Return how many of `pods` must be ready."""
        return {"one": 1, "majority": pods // 2 + 1, "all": max(pods, 1)}[self.quorum]


def matches_any(patterns: tuple[str, ...], text: str) -> bool:
    """Return whether a text matches one of the shell-style patterns, ignoring case."""
    return bool(patterns and text and _compile_patterns(patterns).match(text))


@lru_cache(maxsize=512)
def _compile_patterns(patterns: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile("|".join(map(fnmatch.translate, patterns)), re.IGNORECASE)


@lru_cache(maxsize=4096)
def _list_image_paths(image: str) -> tuple[str, ...]:
    """Return each trailing part of an image's path, without the tag, so that a mirror's prefix does not matter."""
    name, _ = split_tag(image)
    segments = name.split("/")
    return tuple("/".join(segments[start:]) for start in range(len(segments)))


@cache
def load_bundled_profiles() -> Mapping[str, PlatformProfile]:
    """Return the bundled profiles by name, in the order in which they are tried."""
    path = data_file("platform.yaml")
    entries = strip_positions(parse_yaml(read_text(path), str(path)))["profiles"]
    return {entry["name"]: _build_profile(entry) for entry in entries}


def _build_profile(entry: Mapping[str, Any]) -> PlatformProfile:
    values: dict[str, Any] = {}
    for key, value in entry.items():
        if key in _DURATION_KEYS:
            value = parse_with_unit(value, "duration")
        elif key == "health-checks":
            value = [
                HealthCheck(**{name.replace("-", "_"): part for name, part in check.items()})
                for check in value
            ]
        values[key.replace("-", "_")] = tuple(value) if isinstance(value, list) else value
    return PlatformProfile(**values)


@lru_cache(maxsize=65_536)
def _recognise_bundled(identity: PodIdentity) -> PlatformProfile | None:
    """Cached, because a design search builds many topologies with the same workloads."""
    return next(
        (profile for profile in load_bundled_profiles().values() if profile.recognises(identity)), None
    )


def get_base_profile(name: str) -> PlatformProfile:
    """Return the profile whose values apply where a spec's profile of this name states none."""
    return load_bundled_profiles().get(name) or PlatformProfile(name=name)


class ProfileRegistry:
    """The user's profiles, followed by the bundled ones that they do not replace. The first match counts."""

    def __init__(self, user_profiles: Iterable[PlatformProfile] = ()) -> None:
        self.profiles = {profile.name: profile for profile in user_profiles}
        self._has_user_profiles = bool(self.profiles)
        for name, profile in load_bundled_profiles().items():
            self.profiles.setdefault(name, profile)
        self._driver_profiles: dict[str, PlatformProfile | None] = {}

    def find_software(self, workload: Workload) -> PlatformProfile | None:
        """Return the profile that a workload states or is recognised by. Vault and blockchains have their own."""
        if workload.is_managed or workload.controller == "job":
            return None
        stated = self.profiles.get(workload.software)
        if workload.software not in ("", UNKNOWN_STATEFUL):
            return stated
        identity = PodIdentity(workload.name, workload.image, workload.labels, workload.controller)
        if not self._has_user_profiles:
            return _recognise_bundled(identity) or stated
        return next((profile for profile in self.profiles.values() if profile.recognises(identity)), stated)

    def find_driver(self, driver: str) -> PlatformProfile | None:
        """Return the profile of a CSI driver, provisioner or volume source. A profile's name also selects it."""
        if driver not in self._driver_profiles:
            profiles = [profile for profile in self.profiles.values() if profile.drivers]
            named = (profile for profile in profiles if profile.name == driver)
            matching = (profile for profile in profiles if matches_any(profile.drivers, driver))
            self._driver_profiles[driver] = next(named, None) or next(matching, None)
        return self._driver_profiles[driver]
