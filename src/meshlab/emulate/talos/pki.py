"""Certificates a machine issues to itself from the authorities of its configuration."""

from __future__ import annotations

import json
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.environment import Flaw
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.fingerprint import fingerprint
from meshlab.live.talos.pki import CertificateAndKey
from meshlab.live.talos.secrets_bundle import encode

if TYPE_CHECKING:
    from meshlab.emulate.etcd.member import TlsFiles
    from meshlab.emulate.talos.environment import Host
    from meshlab.live.talos.config_view import ConfigView

MAINTENANCE_NAME = "maintenance-service.talos.dev"
YEAR = timedelta(days=365)


def addresses(machine: Host) -> list[str]:
    """Give the addresses a certificate of the machine must bear: the cluster's and the one it is served at."""
    own = [machine.hardware.address, loopback(machine.hardware.address)]
    return own + machine.hardware.told_addresses


def names_and_addresses(entries: list[str]) -> tuple[list[str], list[str]]:
    """Split subject alternative names into DNS names and addresses."""
    import ipaddress

    names = []
    found = []
    for entry in entries:
        try:
            found.append(str(ipaddress.ip_address(entry)))
        except ValueError:
            names.append(entry)
    return names, found


def maintenance_certificate(machine: Host) -> CertificateAndKey:
    """Make the self-signed certificate of a machine without configuration."""
    return pki.self_signed(MAINTENANCE_NAME, addresses=addresses(machine), names=[MAINTENANCE_NAME])


def announcement(certificate: CertificateAndKey) -> str:
    """Give what the console says of it: a controller's line with its fields (v1.13.9, MaintenanceServiceController)."""
    named = {
        "component": "controller-runtime",
        "controller": "runtime.MaintenanceServiceController",
        "fingerprint": fingerprint(ssl.PEM_cert_to_DER_cert(certificate.certificate)),
    }
    return f"server certificate issued {json.dumps(named)}"


def know(one: ConfigView, other: ConfigView) -> bool:
    """Tell whether two machines take each other's certificates on the Talos API."""
    return _takes(one, other) and _takes(other, one)


def trustd_serves(master: ConfigView, worker: ConfigView) -> bool:
    """Tell whether a master's trustd gives a worker a certificate: the token is its own, and each knows the other."""
    return master.secret("machine.token") == worker.secret("machine.token") and know(master, worker)


def _takes(one: ConfigView, other: ConfigView) -> bool:
    return (other.certificate("machine.ca") or "").strip() in one.trusted("machine")


def api_certificate(machine: Host, authority: CertificateAndKey) -> CertificateAndKey:
    """Issue the server certificate of the Talos API, 24 h."""
    config = machine.config
    names, more = names_and_addresses(config.cert_sans if config is not None else [])
    return pki.issue(
        authority,
        usage="server",
        common_name=machine.hostname,
        addresses=[*addresses(machine), *more],
        names=[machine.hostname, *names],
    )


def write_files(directory: Path, authority: str, pair: CertificateAndKey) -> TlsFiles:
    """Write CA, certificate and key for a process that reads files (mode 0600, in a directory of mode 0700)."""
    from meshlab.emulate.etcd.member import TlsFiles

    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    files = TlsFiles(directory / "ca.crt", directory / "tls.crt", directory / "tls.key")
    for path, text in ((files.ca, authority), (files.cert, pair.certificate), (files.key, pair.key.reveal())):
        path.touch(mode=0o600)
        path.write_text(text)
    return files


def etcd_tls(machine: Host, directory: Path) -> TlsFiles:
    """Issue and write a certificate for the machine's etcd, for clients and peers alike.

    Raises
    ------
    ValueError
        The machine is no configured control plane.
    """
    authority = _authority(machine, "cluster.etcd.ca")
    ahead, misnamed, foreign = machine.etcd.flaw if machine.etcd is not None else Flaw()
    pair = pki.issue(
        pki.new_authority("ecdsa", organization="etcd") if foreign else authority,
        usage="both",
        organizations=["etcd"],
        common_name=machine.hostname,
        addresses=["192.0.2.1"] if misnamed else [*addresses(machine), "127.0.0.1"],
        names=[machine.hostname, "localhost"],
        lifetime=YEAR,
        now=datetime.now(UTC) + ahead,
    )
    return write_files(directory, authority.certificate, pair)


def kubernetes_certificate(
    machine: Host,
    common_name: str,
    organizations: list[str],
    usage: pki.Usage,
    *,
    names: tuple[str, ...] = (),
) -> CertificateAndKey:
    """Issue a certificate of the Kubernetes authority; only a control plane can."""
    return pki.issue(
        _authority(machine, "cluster.ca"),
        usage=usage,
        organizations=organizations,
        common_name=common_name,
        addresses=[*addresses(machine), "127.0.0.1"] if usage != "client" else [],
        names=names,
        lifetime=YEAR,
    )


def admin_kubeconfig(machine: Host) -> Secret[str]:
    """Write a kubeconfig of the group system:masters, valid for a year, for the cluster's endpoint."""
    config = _config(machine)
    pair = kubernetes_certificate(machine, "admin", ["system:masters"], "client")
    name = config.cluster_name
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": name,
                "cluster": {
                    "server": config.at("cluster.controlPlane.endpoint"),
                    "certificate-authority-data": encode(config.trusted("cluster")),
                },
            }
        ],
        "users": [
            {
                "name": f"admin@{name}",
                "user": {
                    "client-certificate-data": encode(pair.certificate),
                    "client-key-data": encode(pair.key),
                },
            }
        ],
        "contexts": [
            {
                "name": f"admin@{name}",
                "context": {"cluster": name, "namespace": "default", "user": f"admin@{name}"},
            }
        ],
        "current-context": f"admin@{name}",
    }
    return Secret(yaml_text.dump(document), name="kubeconfig")


def _config(machine: Host) -> ConfigView:
    if machine.config is None:
        raise ValueError(f"{machine.name} has no configuration")
    return machine.config


def _authority(machine: Host, path: str) -> CertificateAndKey:
    authority = _config(machine).authority(path)
    if authority is None:
        raise ValueError(f"{machine.name} does not have the CA {path}")
    return authority


def authority_by_trustd(machine: Host, config: ConfigView) -> CertificateAndKey | None:
    """Give the authority of a control plane whose trustd a worker reaches and is served by."""
    for other in sorted(machine.site.known_to(machine), key=lambda other: other.name):
        trustd = other.services.get("trustd")
        if trustd is None or trustd.state != "Running" or other.config is None:
            continue
        if trustd_serves(other.config, config) and machine.site.both_ways(machine.name, other.name):
            return other.config.authority("machine.ca")
    return None
