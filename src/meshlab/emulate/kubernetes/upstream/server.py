"""A real ``kube-apiserver`` instead of the emulated one, where there is one on PATH or in ``KUBEBUILDER_ASSETS``."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from pathlib import Path

from meshlab.emulate.kubernetes.server.apiserver import ServingTls
from meshlab.emulate.kubernetes.server.credentials import Pair, client_context
from meshlab.emulate.kubernetes.upstream.egress import EgressProxy
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find, version


@dataclass(frozen=True)
class EtcdAccess:
    """Client URL of the local etcd member, and the files of its CA and a client pair (None over plain HTTP)."""

    url: str
    authority: Path | None = None
    certificate: Path | None = None
    key: Path | None = None


def available() -> Path | None:
    """The real server's program, if there is one."""
    try:
        return find("kube-apiserver")
    except MissingBinary:
        return None


def described(program: Path | None) -> str:
    """Which program runs, in words: the real one with its version, or the stand-in."""
    if program is None:
        return "stand-in"
    return f"{program.stem} v" + ".".join(map(str, version(program)))


class ApiServerProcess:
    """A real kube-apiserver as a child process, with the same life as :class:`~.apiserver.ApiServer`.

    Who may do what is decided by the flags of Talos v1.13.9 (``controllers/k8s/control_plane_static_pod.go``).

    Parameters
    ----------
    port
        Port on 127.0.0.1 to listen on; 0 takes a free one (see :attr:`port`).
    advertise
        Cluster address of the machine it runs on; it then reaches kubelets, pods and services through an
        :class:`~.egress.EgressProxy`, from the machine's loopback address.
    front_proxy_ca
        The authority of proxies that say in headers who asks, PEM. Controller manager and scheduler read it from here.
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
        issuer: str = "https://kubernetes.default.svc.cluster.local",
        front_proxy_ca: bytes = b"",
    ) -> None:
        self.port = port
        self._etcd = etcd
        self._tls = tls
        self._pod = pod
        self._advertise = advertise
        self._service_network = service_network
        self._issuer = issuer
        self._front_proxy_ca = front_proxy_ca
        self._egress = EgressProxy(tls, loopback(advertise)) if advertise else None

    def _public_key(self) -> bytes:
        from cryptography.hazmat.primitives.serialization import (
            Encoding,
            PublicFormat,
            load_pem_private_key,
        )

        key = load_pem_private_key(self._tls.service_account_key, None)
        return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)

    def _argv(self, program: Path) -> list[str]:
        tls = self._tls
        file = self._pod.file
        argv = [
            str(program),
            f"--etcd-servers={self._etcd.url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            f"--advertise-address={self._advertise or '127.0.0.1'}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={file('serving.crt', tls.certificate)}",
            f"--tls-private-key-file={file('serving.key', tls.key)}",
            f"--client-ca-file={file('clients.crt', tls.client_ca)}",
            f"--service-account-key-file={file('accounts.pub', self._public_key())}",
            f"--service-account-signing-key-file={file('accounts.key', tls.service_account_key)}",
            f"--service-account-issuer={self._issuer}",
            f"--service-cluster-ip-range={self._service_network}",
            "--anonymous-auth=false",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction",
            "--allow-privileged=true",
            "--profiling=false",
            f"--admission-control-config-file={file('admission.yaml', _POD_SECURITY)}",
        ]
        if tls.kubelet_certificate:
            argv += [
                f"--kubelet-client-certificate={file('kubelet.crt', tls.kubelet_certificate)}",
                f"--kubelet-client-key={file('kubelet.key', tls.kubelet_key)}",
                "--kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname",
            ]
        if self._front_proxy_ca:
            argv += [
                f"--requestheader-client-ca-file={file('aggregator-ca.crt', self._front_proxy_ca)}",
                "--requestheader-allowed-names=front-proxy-client",
                "--requestheader-extra-headers-prefix=X-Remote-Extra-",
                "--requestheader-group-headers=X-Remote-Group",
                "--requestheader-username-headers=X-Remote-User",
            ]
        if self._egress is not None:
            argv.append(f"--egress-selector-config-file={file('egress.yaml', self._egress_config())}")
        if self._etcd.authority and self._etcd.certificate and self._etcd.key:
            argv += [
                f"--etcd-cafile={self._etcd.authority}",
                f"--etcd-certfile={self._etcd.certificate}",
                f"--etcd-keyfile={self._etcd.key}",
            ]
        return argv

    def _egress_config(self) -> bytes:
        assert self._egress is not None
        return _EGRESS.format(port=self._egress.port, folder=self._pod.folder).encode()

    async def start(self) -> None:
        """Starts the process; :meth:`wait_ready` says when it serves.

        Raises
        ------
        MissingBinary
            There is no kube-apiserver.
        """
        program = find("kube-apiserver")
        self.port = self.port or free_port()
        if self._egress is not None:
            await self._egress.start()
        await self._pod.start(self._argv(program))

    async def ready(self) -> bool:
        """Whether ``/readyz`` says ok; it is asked with the certificate that the server shows to kubelets."""
        import aiohttp

        tls = self._tls
        context = client_context(tls.client_ca, Pair(tls.kubelet_certificate, tls.kubelet_key))
        try:
            async with (
                aiohttp.ClientSession(trust_env=False) as session,
                session.get(f"https://127.0.0.1:{self.port}/readyz", ssl=context) as answer,
            ):
                return answer.status == 200
        except (aiohttp.ClientError, TimeoutError):
            return False

    async def wait_ready(self, deadline_s: float = 60.0) -> None:
        """Waits until it is :meth:`ready`.

        Raises
        ------
        TimeoutError
            It is not within ``deadline_s`` seconds.
        RuntimeError
            The process ended.
        """
        async with asyncio.timeout(deadline_s):
            while not await self.ready():
                if not self._pod.running:
                    raise RuntimeError(f"{self._pod.name} exited; see {self._pod.log}")
                await asyncio.sleep(0.2)

    async def stop(self) -> None:
        """Ends the process in order and removes its keys."""
        await self._pod.stop()
        await self._close_egress()

    async def kill(self) -> None:
        """Ends it at once, as a loss of power does, and removes its keys."""
        await self._pod.kill()
        await self._close_egress()

    async def _close_egress(self) -> None:
        if self._egress is not None:
            await self._egress.stop()


_POD_SECURITY = b"""\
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
"""As Talos configures it."""

_EGRESS = """\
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
