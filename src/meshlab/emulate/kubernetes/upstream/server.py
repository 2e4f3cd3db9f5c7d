"""Run a real ``kube-apiserver``, found on PATH or in ``KUBEBUILDER_ASSETS``, instead of the emulator."""

from dataclasses import dataclass
from pathlib import Path

import aiohttp

from meshlab.emulate.kubernetes.server.apiserver import ServingTls
from meshlab.emulate.kubernetes.server.credentials import ClientKeyPair, create_client_context
from meshlab.emulate.kubernetes.server.identity import TOKEN_ISSUER
from meshlab.emulate.kubernetes.upstream.egress import EgressProxy
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find, version


@dataclass(frozen=True)
class EtcdAccess:
    """The local etcd member's client URL, CA file, and client certificate and key files (None for plain HTTP)."""

    url: str
    ca_file: Path | None = None
    certificate: Path | None = None
    key: Path | None = None


def find_api_server_binary() -> Path | None:
    """Return the path of kube-apiserver, or None if it is not installed."""
    try:
        return find("kube-apiserver")
    except MissingBinary:
        return None


def describe_program(program: Path | None) -> str:
    """Return a binary's name and version. Without a binary, return the emulator's label."""
    if program is None:
        return "stand-in"
    return f"{program.stem} v" + ".".join(map(str, version(program)))


class ApiServerProcess:
    """A real kube-apiserver in a child process, with the same lifecycle as :class:`~.apiserver.ApiServer`.

    The authentication and authorization flags follow Talos v1.13.9
    (``controllers/k8s/control_plane_static_pod.go``).

    Parameters
    ----------
    port
        The port on 127.0.0.1. 0 selects a free port (see :attr:`port`).
    advertise
        The machine's cluster address. If set, the server reaches kubelets, pods and services through an
        :class:`~.egress.EgressProxy`, from the machine's loopback address.
    front_proxy_ca
        The PEM CA for request-header authentication. The controller manager and scheduler read it from this server.
    """

    def __init__(
        self,
        etcd: EtcdAccess,
        tls: ServingTls,
        pod: StaticPod,
        *,
        port: int = 0,
        advertise: str = "",
        service_network: str = "10.96.0.0/12",
        front_proxy_ca: bytes = b"",
    ) -> None:
        self.port = port
        self._etcd = etcd
        self._tls = tls
        self._pod = pod
        self._advertise = advertise
        self._service_network = service_network
        self._front_proxy_ca = front_proxy_ca
        self._egress = EgressProxy(tls, loopback(advertise)) if advertise else None

    def _derive_public_key(self) -> bytes:
        from cryptography.hazmat.primitives.serialization import (
            Encoding,
            PublicFormat,
            load_pem_private_key,
        )

        key = load_pem_private_key(self._tls.service_account_key, None)
        return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)

    def _build_argv(self, program: Path) -> list[str]:
        tls = self._tls
        write_file = self._pod.write_file
        argv = [
            str(program),
            f"--etcd-servers={self._etcd.url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            f"--advertise-address={self._advertise or '127.0.0.1'}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={write_file('serving.crt', tls.certificate)}",
            f"--tls-private-key-file={write_file('serving.key', tls.key)}",
            f"--client-ca-file={write_file('clients.crt', tls.client_ca)}",
            f"--service-account-key-file={write_file('accounts.pub', self._derive_public_key())}",
            f"--service-account-signing-key-file={write_file('accounts.key', tls.service_account_key)}",
            f"--service-account-issuer={TOKEN_ISSUER}",
            f"--service-cluster-ip-range={self._service_network}",
            "--anonymous-auth=false",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction",
            "--allow-privileged=true",
            "--profiling=false",
            f"--admission-control-config-file={write_file('admission.yaml', _POD_SECURITY_CONFIG)}",
        ]
        if tls.kubelet_certificate:
            argv += [
                f"--kubelet-client-certificate={write_file('kubelet.crt', tls.kubelet_certificate)}",
                f"--kubelet-client-key={write_file('kubelet.key', tls.kubelet_key)}",
                "--kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname",
            ]
        if self._front_proxy_ca:
            argv += [
                f"--requestheader-client-ca-file={write_file('aggregator-ca.crt', self._front_proxy_ca)}",
                "--requestheader-allowed-names=front-proxy-client",
                "--requestheader-extra-headers-prefix=X-Remote-Extra-",
                "--requestheader-group-headers=X-Remote-Group",
                "--requestheader-username-headers=X-Remote-User",
            ]
        if self._egress is not None:
            argv.append(
                f"--egress-selector-config-file={write_file('egress.yaml', self._render_egress_config())}"
            )
        if self._etcd.ca_file and self._etcd.certificate and self._etcd.key:
            argv += [
                f"--etcd-cafile={self._etcd.ca_file}",
                f"--etcd-certfile={self._etcd.certificate}",
                f"--etcd-keyfile={self._etcd.key}",
            ]
        return argv

    def _render_egress_config(self) -> bytes:
        assert self._egress is not None
        return _EGRESS_CONFIG_TEMPLATE.format(port=self._egress.port, folder=self._pod.folder).encode()

    async def start(self) -> None:
        """Start the process. It serves requests once :meth:`is_ready` is true.

        Raises
        ------
        MissingBinary
            There is no kube-apiserver.
        """
        program = find("kube-apiserver")
        self.port = self.port or free_port()
        if self._egress is not None:
            await self._egress.start()
        await self._pod.start(self._build_argv(program))

    async def is_ready(self) -> bool:
        """Return whether ``/readyz`` succeeds. The request authenticates with the kubelet client certificate."""
        tls = self._tls
        context = create_client_context(
            tls.client_ca, ClientKeyPair(tls.kubelet_certificate, tls.kubelet_key)
        )
        try:
            async with (
                aiohttp.ClientSession(trust_env=False) as session,
                session.get(f"https://127.0.0.1:{self.port}/readyz", ssl=context) as response,
            ):
                return response.status == 200
        except aiohttp.ClientError, TimeoutError:
            return False

    async def stop(self) -> None:
        """Stop the process gracefully and remove its keys."""
        await self._pod.stop()
        await self._close_egress()

    async def kill(self) -> None:
        """Kill the process to simulate a power loss, and remove its keys."""
        await self._pod.kill()
        await self._close_egress()

    async def _close_egress(self) -> None:
        if self._egress is not None:
            await self._egress.stop()


_POD_SECURITY_CONFIG = b"""\
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, enforce-version: latest}
    exemptions: {namespaces: [kube-system]}
"""
"""The Pod Security configuration of Talos."""

_EGRESS_CONFIG_TEMPLATE = """\
apiVersion: apiserver.k8s.io/v1beta1
kind: EgressSelectorConfiguration
egressSelections:
- name: cluster
  connection:
    proxyProtocol: HTTPConnect
    transport:
      tcp:
        url: https://127.0.0.1:{port}
        tlsConfig:
          caBundle: {folder}/clients.crt
          clientCert: {folder}/kubelet.crt
          clientKey: {folder}/kubelet.key
"""
"""Connections to kubelets, pods and services go through our proxy; those to etcd do not."""
