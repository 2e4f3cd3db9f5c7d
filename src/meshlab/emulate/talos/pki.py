"""Issue the Talos API, etcd and Kubernetes certificates of an emulated machine from the CAs in its configuration.

Workers have no CA keys. They get their Talos API certificate from trustd, a service on control-plane nodes.
"""

import ipaddress
import json
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

from meshlab.emulate.etcd.member import TlsFiles
from meshlab.emulate.kubernetes.server.credentials import build_kubeconfig
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.environment import CertificateDefect, MachineProtocol
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.fingerprint import fingerprint
from meshlab.live.talos.pki import CertificateAndKey
from meshlab.live.talos.secrets_bundle import encode

MAINTENANCE_NAME = "maintenance-service.talos.dev"
YEAR = timedelta(days=365)


def list_certificate_addresses(machine: MachineProtocol) -> list[str]:
    """Return the IP SANs for a machine: its cluster, loopback and platform addresses."""
    internal_addresses = [machine.hardware.address, loopback(machine.hardware.address)]
    return internal_addresses + machine.hardware.platform_addresses


def split_sans(entries: list[str]) -> tuple[list[str], list[str]]:
    """Split subject alternative names into DNS names and addresses."""
    names = []
    ips = []
    for entry in entries:
        try:
            ips.append(str(ipaddress.ip_address(entry)))
        except ValueError:
            names.append(entry)
    return names, ips


def issue_maintenance_certificate(machine: MachineProtocol) -> CertificateAndKey:
    """Issue the self-signed certificate used in maintenance mode."""
    return pki.issue_maintenance_certificate(
        MAINTENANCE_NAME, addresses=list_certificate_addresses(machine), names=[MAINTENANCE_NAME]
    )


def format_certificate_log(certificate: CertificateAndKey) -> str:
    """Return the console line with the certificate's fingerprint (v1.13.9 MaintenanceServiceController)."""
    fields = {
        "component": "controller-runtime",
        "controller": "runtime.MaintenanceServiceController",
        "fingerprint": fingerprint(ssl.PEM_cert_to_DER_cert(certificate.certificate)),
    }
    return f"server certificate issued {json.dumps(fields)}"


def trust_each_other(first: ConfigView, second: ConfigView) -> bool:
    """Return whether two machines accept each other's Talos API certificates."""
    return _trusts(first, second) and _trusts(second, first)


def trustd_accepts(control_plane: ConfigView, worker: ConfigView) -> bool:
    """Return whether trustd would issue the worker a certificate. This needs a matching token and mutual trust."""
    return control_plane.secret("machine.token") == worker.secret("machine.token") and trust_each_other(
        control_plane, worker
    )


def _trusts(verifier: ConfigView, peer: ConfigView) -> bool:
    return (peer.certificate("machine.ca") or "").strip() in verifier.get_trusted_cas("machine")


def issue_api_certificate(machine: MachineProtocol, ca: CertificateAndKey) -> CertificateAndKey:
    """Issue the Talos API server certificate, valid for 24 hours."""
    config = machine.config
    names, extra_addresses = split_sans(config.cert_sans if config is not None else [])
    return pki.issue(
        ca,
        usage="server",
        common_name=machine.hostname,
        addresses=[*list_certificate_addresses(machine), *extra_addresses],
        names=[machine.hostname, *names],
    )


def write_files(directory: Path, ca: str, pair: CertificateAndKey) -> TlsFiles:
    """Write CA, certificate and key for a process that reads files (mode 0600, in a directory of mode 0700)."""
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    files = TlsFiles(directory / "ca.crt", directory / "tls.crt", directory / "tls.key")
    for path, text in ((files.ca, ca), (files.cert, pair.certificate), (files.key, pair.key.reveal())):
        path.touch(mode=0o600)
        path.write_text(text)
    return files


def write_etcd_tls(machine: MachineProtocol, directory: Path) -> TlsFiles:
    """Issue and write one etcd certificate for both client and peer connections.

    Raise `ValueError` unless the machine is a configured control-plane node.
    """
    ca = _require_ca(machine, "cluster.etcd.ca")
    issuer_clock_skew, wrong_address, untrusted_ca = (
        machine.etcd.certificate_defect if machine.etcd is not None else CertificateDefect()
    )
    pair = pki.issue(
        pki.create_ca("ecdsa", organization="etcd") if untrusted_ca else ca,
        usage="both",
        organizations=["etcd"],
        common_name=machine.hostname,
        addresses=["192.0.2.1"] if wrong_address else [*list_certificate_addresses(machine), "127.0.0.1"],
        names=[machine.hostname, "localhost"],
        lifetime=YEAR,
        now=datetime.now(UTC) + issuer_clock_skew,
    )
    return write_files(directory, ca.certificate, pair)


def issue_kubernetes_certificate(
    machine: MachineProtocol,
    common_name: str,
    organizations: list[str],
    usage: pki.Usage,
    *,
    names: tuple[str, ...] = (),
) -> CertificateAndKey:
    """Issue a certificate from the Kubernetes CA. Only control-plane nodes have its key."""
    return pki.issue(
        _require_ca(machine, "cluster.ca"),
        usage=usage,
        organizations=organizations,
        common_name=common_name,
        addresses=[*list_certificate_addresses(machine), "127.0.0.1"] if usage != "client" else [],
        names=names,
        lifetime=YEAR,
    )


def build_admin_kubeconfig(machine: MachineProtocol) -> Secret[str]:
    """Return a ``system:masters`` kubeconfig for the cluster endpoint, valid for one year."""
    config = _require_config(machine)
    pair = issue_kubernetes_certificate(machine, "admin", ["system:masters"], "client")
    cluster = {
        "server": config.get_value("cluster.controlPlane.endpoint"),
        "certificate-authority-data": encode(config.get_trusted_cas("cluster")),
    }
    user = {"client-certificate-data": encode(pair.certificate), "client-key-data": encode(pair.key)}
    document = build_kubeconfig(config.cluster_name, cluster, f"admin@{config.cluster_name}", user)
    return Secret(yaml_text.dump(document), name="kubeconfig")


def _require_config(machine: MachineProtocol) -> ConfigView:
    if machine.config is None:
        raise ValueError(f"{machine.name} has no configuration")
    return machine.config


def _require_ca(machine: MachineProtocol, path: str) -> CertificateAndKey:
    ca = _require_config(machine).get_ca(path)
    if ca is None:
        raise ValueError(f"{machine.name} does not have the CA {path}")
    return ca


def find_trustd_ca(machine: MachineProtocol, config: ConfigView) -> CertificateAndKey | None:
    """Return the CA of the first reachable control-plane node whose trustd accepts this worker."""
    for control_plane in sorted(
        machine.site.list_known_control_planes(machine), key=lambda control_plane: control_plane.name
    ):
        trustd = control_plane.services.get("trustd")
        if trustd is None or trustd.state != "Running" or control_plane.config is None:
            continue
        if trustd_accepts(control_plane.config, config) and machine.site.can_connect(
            machine.name, control_plane.name
        ):
            return control_plane.config.get_ca("machine.ca")
    return None
