"""The registry of optional test dependencies, and the source of all skip reasons.

The test summary counts skips by dependency. CI fails on a skip that `MISSING_IN_CI` does not explain.
"""

from __future__ import annotations

import os
import re
import shutil
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn

import pytest

# No test may contact a public container registry, whatever its target.
os.environ["MESHLAB_OFFLINE"] = "1"

NEEDS = {
    "shared data": "published models and traces in $MESHLAB_TEST_DATA",
    "SCRAM": "apt install scram",
    "distributed": "pip install '.[dask]'",
    "jsonschema": "pip install jsonschema",
    "grpcio-tools": "pip install grpcio-tools",
    "playwright": "pip install playwright",
    "Chromium": "apt install chromium",
    "hatchling": "pip install hatchling",
    "make": "apt install make",
    "a git checkout": "git clone",
    "root": "run the tests as root",
    "a test cluster": "root on Linux with cgroup v1 or v2",
    "OpenBao": "pip install '.[emulate]'",
    "OpenBao's KMS plugin": "openbao-plugin-kms-aws from the openbao-plugins release page",
    "HashiCorp Vault": "conda install -c conda-forge vault",
    "kube-apiserver": "conda install -c conda-forge kubernetes-server",
    "kube-controller-manager and kube-scheduler": "conda install -c conda-forge kubernetes-server",
    "SeaweedFS": "conda install -c conda-forge seaweedfs",
    "k9s": "conda install -c conda-forge k9s",
    "stern": "conda install -c conda-forge stern",
    "tmux": "apt install tmux",
    "talosctl": "conda install -c conda-forge talosctl",
    "a later talosctl": "from the Talos release page",
    "geth": "go install github.com/ethereum/go-ethereum/cmd/geth@v1.17.12",
    "Lighthouse": "MESHLAB_LIGHTHOUSE=FILE, from the Lighthouse release page",
    "Lodestar": ".ci/install-lodestar DIR, and MESHLAB_LODESTAR=DIR",
    "Reth": "MESHLAB_RETH=FILE, from the Reth release page",
    "Agave": "A build of agave-validator and solana-test-validator on PATH",
    "java-tron": "Its distribution zip and Java 8: MESHLAB_FULLNODE=bin/FullNode, MESHLAB_JAVA=bin/java",
    "docker-registry": "apt install docker-registry",
    "HAProxy": "apt install haproxy",
    "jq": "apt install jq",
    "BusyBox": "apt install busybox",
    "etcd in several versions": "MESHLAB_ETCDS=/old/etcd:/new/etcd",
    "omnictl": "from the Omni release page",
    "the AWS CLI": "pip install awscli",
    "Prometheus": "conda install -c conda-forge prometheus",
    "the Prometheus Operator": "MESHLAB_PROMETHEUS_OPERATOR=FILE, and its CRDs in MESHLAB_OPERATOR_CRDS=DIR",
    "Flux": "its kustomize-controller in MESHLAB_FLUX=FILE, and its CRDs in MESHLAB_FLUX_CRDS=DIR",
    "promtool": "apt install prometheus",
    "OpenTofu": "conda install -c conda-forge opentofu",
    "the provider for AWS": "conda install -c conda-forge terraform-provider-aws, and MESHLAB_AWS_PROVIDER=FILE",
    "a real Omni": "MESHLAB_OMNI=https://…",
    "Go": "conda install -c conda-forge go",
    "mermaid": "npm install mermaid@11 jsdom, in $MESHLAB_MERMAID",
    "iam-simulate": "npm install @cloud-copilot/iam-simulate, in $MESHLAB_IAM_SIMULATE",
    "Linux": "kernel 5.5 or later",
    "nftables": "root on Linux, and apt install iproute2 nftables",
    "sshd": "apt install openssh-server",
    "GnuPG and curl": "apt install gpg curl",
    "openssl": "apt install openssl",
    "unshare and ip": "apt install util-linux iproute2",
    "a network namespace": "enable unprivileged user namespaces",
    "a loop device": "root on Linux, with e2fsprogs",
    "a disk that takes time": "use a disk with measurable fsync latency",
    "free addresses": "stop the other emulator: meshlab emulate down",
}
"""An installation hint for each dependency."""

SHARED_DATA = Path(os.environ.get("MESHLAB_TEST_DATA") or Path(__file__).parents[3] / "shared" / "data")
"""Published data sets that are not distributed with meshlab."""

MISSING_IN_CI = {
    "shared data": "it is not distributed with meshlab",
    "a real Omni": "it needs an account, and machines to wipe",
    "a later talosctl": "conda-forge has only 1.12",
    "omnictl": "it is published only as a download",
    "OpenBao's KMS plugin": "it is published only as a download",
    "Lighthouse": "it is published only as a download",
    "java-tron": "it is published only as a download",
    "Agave": "it must be built from source",
    "Reth": "it is published only as a download, and its build is too long",
    "the Prometheus Operator": "it is published only as an image, and `go install` refuses its module",
    "Flux": "it is published only as an image, and `go install` refuses its module",
    "etcd in several versions": "the test is for a chosen upgrade path",
    "a loop device": "a container may have none",
    "a disk that takes time": "it depends on the host's disk",
}
"""The keys of `NEEDS` for which CI may skip a test, each with the reason. `.ci/run` installs the others."""

STRICT = "MESHLAB_TEST_STRICT"
"""If this variable is set, as in `.ci/run`, any other skip fails the run."""

VENDOR_BIN = "MESHLAB_VENDOR_BIN"
IN_CI = {
    "kube-apiserver": "kube-apiserver",
    "kube-controller-manager": "kube-controller-manager and kube-scheduler",
    "kube-scheduler": "kube-controller-manager and kube-scheduler",
    "talosctl": "talosctl",
    "vault": "HashiCorp Vault",
    "weed": "SeaweedFS",
}
"""The programs that CI installs into `VENDOR_BIN`, each with its key in `NEEDS`."""

_REASON_PATTERN = re.compile(r"needs (?P<name>[^:]+): ")


def format_skip_reason(name: str, detail: str = "") -> str:
    """Return the skip reason for a missing dependency, with an optional detail."""
    return f"needs {name}: {NEEDS[name]}" + (f" ({detail})" if detail else "")


def skip(name: str, detail: str = "") -> NoReturn:
    """Skip the current test because a dependency is missing."""
    pytest.skip(format_skip_reason(name, detail))


def package(module: str, name: str) -> Any:
    """Import a module, or skip the test if it is not installed."""
    return pytest.importorskip(module, reason=format_skip_reason(name))


def find_program(name: str) -> str | None:
    """Locate a third-party program through ``MESHLAB_<NAME>``, then `VENDOR_BIN`, then PATH."""
    path = os.pathsep.join(filter(None, (os.environ.get(VENDOR_BIN), os.environ.get("PATH"))))
    return os.environ.get(f"MESHLAB_{name.upper()}") or shutil.which(name, path=path)


def require_program(program: str) -> str:
    """Return the path of a program in `IN_CI`, or skip the test."""
    return find_program(program) or skip(IN_CI[program])


@contextmanager
def on_path(*programs: str) -> Iterator[None]:
    """Put those of these programs that exist on PATH. Outside this block, the emulator ignores `VENDOR_BIN`."""
    with pytest.MonkeyPatch.context() as patch:
        for folder in sorted(
            {str(Path(executable).parent) for executable in map(find_program, programs) if executable}
        ):
            patch.setenv("PATH", folder, prepend=os.pathsep)
        yield


def get_dependency(reason: str) -> str:
    """Return the key of `NEEDS` that a skip reason names, or a question mark."""
    return match["name"] if (match := _REASON_PATTERN.search(reason)) else "?"


def find_forbidden_skips(reasons: Iterable[str]) -> list[str]:
    """Return the distinct skip reasons that fail this run."""
    if not os.environ.get(STRICT):
        return []
    return sorted({reason for reason in reasons if get_dependency(reason) not in MISSING_IN_CI})


def summarize_skips(reasons: Iterable[str]) -> str:
    """Return one line of skip counts and installation hints, most frequent dependency first."""
    names = [get_dependency(reason) for reason in reasons]
    parts = [
        f"{number} for want of {name} ({NEEDS.get(name, 'with reasons of their own')})"
        for name, number in sorted(Counter(names).items(), key=lambda item: (-item[1], item[0]))
    ]
    return f"{len(names)} skipped: {', '.join(parts)}" if names else "nothing was skipped"
