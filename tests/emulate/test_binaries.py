"""Selection of binaries from PATH, the build cache and wheels, and the etcd source build."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshlab.base.environment.extras import install_command
from meshlab.base.errors import LiveError
from meshlab.emulate.processes import binaries, etcd_build


def _write_executable(path: Path, text: bytes = b"\x7fELF not really") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text)
    path.chmod(0o755)
    return path


def _write_fake_etcd(folder: Path, version: str) -> Path:
    """Write a fake etcd whose version the `fake_bin_root` fixture reads from its contents."""
    return _write_executable(folder / "etcd", version.encode())


@pytest.fixture(autouse=True)
def outside_conda(monkeypatch, tmp_path):
    monkeypatch.setattr("sys.prefix", str(tmp_path))


@pytest.fixture
def fake_bin_root(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Path]:
    """A directory for fake binaries whose contents are their version, with an empty build cache."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    real = binaries.version

    def read_version(path: Path) -> tuple[int, int, int]:
        text = path.read_bytes()[:40]
        if text.startswith(b"\x7fELF"):
            return real(path)
        if not text[:1].isdigit():
            raise RuntimeError("did not say its version")
        major, minor, patch = text.decode().split(".")
        return int(major), int(minor), int(patch)

    monkeypatch.setattr(binaries, "version", read_version)
    yield tmp_path


def _set_path(monkeypatch: pytest.MonkeyPatch, *programs: Path) -> None:
    monkeypatch.setenv("PATH", os.pathsep.join(str(program.parent) for program in programs))


def test_newest_crash_safe_etcd_on_path_is_selected(
    fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Debian's 3.4.23 often comes first on PATH and must not win."""
    debian, older, newest = (
        _write_fake_etcd(fake_bin_root / name, version)
        for name, version in (("a", "3.4.23"), ("b", "3.5.3"), ("c", "3.6.16"))
    )
    _set_path(monkeypatch, debian, older, newest)
    chosen = binaries.select_etcd()
    assert (chosen.path, chosen.version, chosen.concern) == (newest, (3, 6, 16), "")
    assert binaries.find("etcd") == newest
    _set_path(monkeypatch, debian, older)
    assert binaries.select_etcd().path == older


@pytest.mark.parametrize("version", ["3.4.23", "3.5.1", "3.5.2", "no version"])
def test_etcd_before_3_5_3_on_path_is_skipped(
    fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    _set_path(monkeypatch, _write_fake_etcd(fake_bin_root / "bin", version))
    built = _write_fake_etcd(etcd_build.get_binary_path().parent, "3.6.16")
    chosen = binaries.select_etcd()
    assert (chosen.path, chosen.version) == (built, (3, 6, 16))
    assert "built from source" in chosen.reason
    assert version == "no version" or f"{version} at" in chosen.reason  # The skip is reported.


def test_etcd_on_path_is_preferred_to_source_build(
    fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _write_fake_etcd(etcd_build.get_binary_path().parent, "3.6.16")
    on_path = _write_fake_etcd(fake_bin_root / "bin", "3.5.3")
    _set_path(monkeypatch, on_path)
    assert binaries.select_etcd().path == on_path


def test_wheel_etcd_is_fallback_with_warning(fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _set_path(monkeypatch, _write_executable(fake_bin_root / "bin" / "etcd", b"#!/usr/bin/python3\n"))
    chosen = binaries.select_etcd()
    assert chosen.path.parent.name == "etcdbin"
    assert (chosen.version < (3, 5, 3)) == ("corrupt data" in chosen.concern)
    assert (chosen.version < (3, 5, 3)) == ("meshlab emulate etcd --build" in str(chosen))


def test_missing_etcd_lists_both_install_options(
    fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(fake_bin_root))
    monkeypatch.setattr(binaries, "_package_dir", lambda package: None)
    with pytest.raises(binaries.MissingBinary, match="meshlab emulate etcd --build") as caught:
        binaries.find("etcd")
    assert install_command("emulate") in str(caught.value)


@pytest.mark.parametrize("name", ["etcd", "etcdctl", "etcdutl", "bao"])
def test_a_missing_binary_of_an_extra_prints_its_install_command(name: str) -> None:
    advice = f"it is part of meshlab[emulate]. Install it with:\n  {install_command('emulate')}"
    assert advice in str(binaries.MissingBinary(name))


def test_build_without_go_gives_install_hint(fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(fake_bin_root))
    with pytest.raises(etcd_build.GoNotFoundError, match="conda-forge go"):
        etcd_build.build()


def test_build_uses_pinned_module_and_is_cached(fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A real build needs minutes and network access, so a fake Go records its arguments."""
    go = fake_bin_root / "bin" / "go"
    _write_executable(
        go,
        b"#!/bin/sh\n"
        b'echo "$PWD|$GOFLAGS|$GOWORK|$*" > "${0%/*}/asked"\n'
        b'while [ "$1" != -o ]; do shift; done; printf 3.6.16 > "$2"\n',
    )
    monkeypatch.setenv("PATH", f"{go.parent}:/usr/bin:/bin")
    built = etcd_build.build()
    assert built == etcd_build.get_binary_path() and binaries.select_etcd().path == built
    cwd, flags, workspace, arguments = (go.parent / "asked").read_text().strip().split("|")
    assert Path(cwd) == etcd_build.GO_MODULE_DIR and (flags, workspace) == ("", "off")
    assert "-mod=readonly" in arguments and arguments.endswith(etcd_build.PACKAGE)
    (go.parent / "asked").unlink()
    assert etcd_build.build() == built and not (go.parent / "asked").exists()  # Not rebuilt.


def test_failed_build_reports_output_and_cleans_up(
    fake_bin_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _write_executable(fake_bin_root / "bin" / "go", b"#!/bin/sh\necho checksum mismatch >&2; exit 1\n")
    monkeypatch.setenv("PATH", f"{fake_bin_root / 'bin'}:/usr/bin:/bin")
    with pytest.raises(LiveError, match="checksum mismatch"):
        etcd_build.build()
    assert not list(etcd_build.get_binary_path().parent.iterdir())


def test_every_etcd_dependency_has_a_checksum() -> None:
    """go.sum records the values from Go's checksum database when the version was pinned."""
    required = re.findall(r"^\s*(\S+) (v\S+)", (etcd_build.GO_MODULE_DIR / "go.mod").read_text(), re.M)
    checksummed = {
        tuple(line.split()[:2]) for line in (etcd_build.GO_MODULE_DIR / "go.sum").read_text().splitlines()
    }
    assert len(required) > 50
    assert {(module, f"{version}/go.mod") for module, version in required} <= checksummed
    assert (etcd_build.PACKAGE, f"v{etcd_build.version()}") in checksummed
    assert tuple(map(int, etcd_build.version().split("."))) >= binaries.MIN_CRASH_SAFE_ETCD


def test_envtest_assets_take_precedence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = _write_executable(tmp_path / "assets" / "kube-apiserver")
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(program.parent))
    assert binaries.find("kube-apiserver") == program


def test_missing_binary_gives_install_hint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    with pytest.raises(binaries.MissingBinary, match="KUBEBUILDER_ASSETS"):
        binaries.find("kube-apiserver")


def test_vault_binary_matches_image_if_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("MESHLAB_VAULT", raising=False)
    assert binaries.select_vault_name(openbao=False) == "bao"
    _write_executable(tmp_path / "vault")
    assert (binaries.select_vault_name(openbao=False), binaries.select_vault_name(openbao=True)) == (
        "vault",
        "bao",
    )
    override = _write_executable(tmp_path / "elsewhere" / "vault-2.0")
    monkeypatch.setenv("MESHLAB_VAULT", str(override))
    assert binaries.find("vault") == override


def test_etcd_reports_its_version() -> None:
    chosen = binaries.select_etcd()
    assert chosen.version == binaries.version(chosen.path) >= (3, 5, 0)
