# Messages that look like failures on healthy clusters. The format is described in docs/faults.md.

talos-early-write:
  title: Talos writes kubelet files before their overlay is mounted
  role: harmless
  source: 'siderolabs/talos#6052, #7317'
  signatures:
    - operation: 'error writing kubelet PKI|k8s\.KubeletServiceController'
      error: read-only file system
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"controller": "k8s.KubeletServiceController", "error": "error writing kubelet PKI: open /etc/kubernetes/bootstrap-kubeconfig: read-only file system"}'
      ignores: 'write /var/lib/etcd/member/wal/0.tmp: read-only file system'

container-already-removed:
  title: a container was removed before its status was read
  role: harmless
  source: containerd, internal/cri/server; kubelet, pod_container_deletor.go
  signatures:
    - error: 'when try to find (?:container|sandbox).*not found|container is in CONTAINER_EXITED state|no running task found|ttrpc: received message on inactive stream|cleaning up (?:dead shim|after shim disconnected)'
      matches: 'ContainerStatus failed: an error occurred when try to find container "ab12": not found'
      ignores: 'failed to create shim task: context deadline exceeded'

exec-probe-timeout:
  title: one exec probe exceeded its own timeout
  role: harmless
  source: containerd, container_execsync.go
  signatures:
    - operation: ExecSync
      error: 'timeout \S+ exceeded'
      matches: 'ExecSync failed: timeout 2s exceeded: context deadline exceeded'
      ignores: 'ExecSync failed: no space left on device'

kubelet-startup:
  title: the kubelet and containerd probe optional features at startup
  role: harmless
  source: kubelet, kubelet.go and dns.go; cAdvisor, factory.go; containerd, server.go
  signatures:
    - error: 'invalid capacity 0 on image filesystem|Registration of the \w+ container factory failed|unable to read existing bootstrap client config|Nameserver limits (?:were )?exceeded|skip loading plugin|failed to load cni during init|unable to find data in memory cache|Flexvolume plugin directory|error \(re-\)creating driver directory'
      matches:
        - 'failed to load cni during init, please check CRI plugin status: cni plugin not initialized'
        - 'error (re-)creating driver directory: mkdir /usr/libexec/kubernetes: read-only file system'
      ignores: 'Container runtime network not ready: cni plugin not initialized'

api-retry:
  title: a client retries after a conflict or an expired watch
  role: harmless
  source: 'Kubernetes API concepts: resource versions'
  signatures:
    - error: 'the object has been modified; please apply|required revision has been compacted|too old resource version|client-side throttling, not priority|failed to revoke .*lease not found|Precondition failed: UID in precondition'
      matches: 'Failed to update lock: the object has been modified; please apply your changes to the latest version'
      ignores: 'Timeout: Too large resource version: 900, current: 12'

client-disconnected:
  title: a client closed its connection early
  role: harmless
  source: grpc-go, server.go; apiserver, writers.go
  signatures:
    - error: 'processUnaryRPC failed to write status|error encountered while streaming results via websocket|use of closed network connection.*containerd\.sock|containerd\.sock: use of closed network connection'
      matches: 'grpc: Server.processUnaryRPC failed to write status: transport is closing'
      ignores: 'transport: Error while dialing: connection refused'

absent-device:
  title: the kernel or Talos probes an empty or optional device
  role: harmless
  source: Linux block layer and ACPI; Talos, block controllers
  signatures:
    - error: 'error,? (?:on )?dev(?:ice)? (?:fd|sr)\d|probing range is too small|failed to lock device, retrying|Direct firmware load for regulatory\.db|ACPI (?:BIOS )?(?:Error|Warning).*AE_(?:NOT_FOUND|ALREADY_EXISTS)|operation not supported error, dev'
      matches: 'May  2 03:04:05 node-1 kernel: I/O error, dev fd0, sector 0 op 0x0:(READ)'
      ignores: 'May  2 03:04:05 node-1 kernel: I/O error, dev sda, sector 64 op 0x0:(READ)'

no-ipv6-route:
  title: a time query tries IPv6 on an IPv4-only node
  role: harmless
  source: Talos, internal/pkg/ntp
  signatures:
    - error: 'dial udp \[[0-9a-f:]+\]:123: connect: (?:network is unreachable|cannot assign)'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] ntp query error: dial udp [2001:db8::7]:123: connect: network is unreachable'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] ntp query error: dial udp 192.0.2.7:123: connect: network is unreachable'

agave-stops:
  title: a thread of Agave ends because the validator stops
  role: harmless
  source: Agave 4, a validator that was stopped cleanly
  signatures:
    - error: 'build reward certs channel is disconnected; exiting|sigverifier input channel disconnected: Exiting'
      matches: '[2026-05-02T03:04:05.120000000Z ERROR agave_bls_sigverify::bls_sigverifier] sigverifier input channel disconnected: Exiting.'
      ignores: '[2026-05-02T03:04:05.120000000Z ERROR agave_validator] Failed to start validator: channel disconnected'
