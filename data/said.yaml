# What `meshlab emulate say WORD MACHINE` puts into what is collected, by the word of the vocabulary (docs/faults.md).
#
# by:       kernel, kubelet or etcd of the machine; events of Kubernetes; or the container of a pod on the machine
# source:   where the program has these words. Numbers, names and addresses in them are made up.
# lines:    an event is `REASON: message`
# times:    how often they are said at once
# every:    seconds after which they are said again, until it is healed: such a fault is known by how long it lasts
# about:    of an event: Pod (one of a StatefulSet on the machine) or Node
# by-peer:  it is a Vault on another machine that says it, of the one on this machine
# anywhere: the scheduler places the program: where this machine has none, another one says it
#
# $machine and $pod are who has the fault, $peer is who says it. The time is $iso, $nanos, $klog, $geth, $lighthouse or $tron.

# etcd
late-heartbeats:
  by: etcd
  source: "etcd, server/etcdserver/raft.go [R]"
  lines: |
    {"level":"warn","ts":"$iso","caller":"etcdserver/raft.go:369","msg":"leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk","heartbeat-interval":"100ms","expected-duration":"200ms","exceeded-duration":"488.2ms"}
slow-answers:
  by: etcd
  source: "etcd, server/etcdserver/util.go [R]"
  times: 3
  lines: |
    {"level":"warn","ts":"$iso","caller":"etcdserver/util.go:166","msg":"apply request took too long","took":"2.41s","expected-duration":"100ms","prefix":"read-only range ","request":"key:\"/registry/pods/\" range_end:\"/registry/pods0\" ","response":"range_response_count:9120 size:81203311"}
too-few-started:
  by: kernel
  source: "etcd, api/v3rpc/rpctypes/error.go, as Talos passes it on [R]"
  lines: |
    [talos] upgrade failed: failed to leave cluster: etcdserver: re-configuration failed due to not enough started members
etcd-mute:
  by: kube-apiserver
  source: "Kubernetes, apiserver/pkg/endpoints/handlers/responsewriters/status.go [R]"
  times: 3
  lines: |
    E$klog status.go:71] apiserver received an error that is not an metav1.Status: rpctypes.EtcdError{code:0xe, desc:"etcdserver: request timed out"}: etcdserver: request timed out
revision-back:
  by: kubelet
  source: "Kubernetes, apiserver/pkg/storage/errors.go [R]"
  times: 3
  lines: |
    E$klog reflector.go:178] Failed to list *v1.Pod: Timeout: Too large resource version: 910244, current: 7120

# Vault
audit-blocked:
  by: vault
  source: "Vault, vault/request_handling.go [R]; our pods audit on their standard output too, so a full volume does not stop them"
  lines: |
    $iso [ERROR] core: failed to audit request: path=auth/kubernetes/login error="write /vault/audit/audit.log: no space left on device"
removed-by-autopilot:
  by: vault
  by-peer: true
  source: "hashicorp/vault 1.20.4, physical/raft/raft_autopilot.go [S]"
  lines: |
    $iso [INFO]  storage.raft: removing dead server from raft configuration: id=$pod
keeper-away:
  by: vault
  source: "Vault, command/server.go and go-kms-wrapping, wrappers/awskms [R]"
  lines: |
    $iso [WARN]  failed to unseal core: error="fetching stored unseal keys failed: failed to decrypt keys from storage: error decrypting data encryption key: AccessDeniedException"
other-keys:
  by: vault
  source: "hashicorp/vault#3140, #16542 [R]"
  lines: |
    $iso [ERROR] core: failed to unseal: error="failed to decrypt encrypted stored keys: cipher: message authentication failed"
uninitialized:
  by: vault
  source: "Vault, vault/init.go [R]"
  lines: |
    $iso [INFO]  core: security barrier not initialized
vault-loopback:
  by: vault
  by-peer: true
  source: "hashicorp/raft, raft.go, appendConfigurationEntry [R]"
  lines: |
    $iso [INFO]  storage.raft: updating configuration: command=AddVoter server-id=$pod server-addr=127.0.0.1:8201 servers="[{Suffrage:Voter ID:$peer Address:$peer.vault-internal:8201} {Suffrage:Voter ID:$pod Address:127.0.0.1:8201}]"
name-gone:
  by: vault
  by-peer: true
  source: "hashicorp/raft, replication.go; Go, net/net.go, DNSError [R]"
  times: 2
  lines: |
    $iso [ERROR] storage.raft: failed to appendEntries to: peer="{Voter $pod $pod.vault-internal:8201}" error="dial tcp: lookup $pod.vault-internal on 10.96.0.10:53: no such host"

# machines
oom-kill:
  by: kernel
  source: "Linux, mm/oom_kill.c, __oom_kill_process [R]"
  lines: |
    Out of memory: Killed process 4211 (vault) total-vm:7340032kB, anon-rss:6291456kB, file-rss:0kB
kernel-failed:
  by: kernel
  source: "Linux, kernel/panic.c [R]"
  lines: |
    Kernel panic - not syncing: Fatal exception in interrupt
hardware:
  by: kernel
  source: "Linux, block/blk-mq.c, blk_print_req_error [R]"
  lines: |
    critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2
filesystem:
  by: kernel
  source: "Linux, fs/xfs/xfs_error.c, xfs_corruption_error [R]"
  lines: |
    XFS (nvme0n1p6): Corruption detected. Unmount and run xfs_repair
connections-full:
  by: kernel
  source: "Linux, net/netfilter/nf_conntrack_core.c [R]"
  lines: |
    nf_conntrack: nf_conntrack: table full, dropping packet
killed-by-oom-controller:
  by: kernel
  source: "Talos, controllers/runtime/oom.go [R]"
  lines: |
    [talos] Sending SIGKILL to cgroup {"controller": "runtime.OOMController", "cgroup": "/sys/fs/cgroup/kubepods/burstable/pod1"}
clock-step:
  by: kernel
  source: "Talos, internal/pkg/ntp/ntp.go [R]"
  lines: |
    [talos] adjusting time (jump) by 1m30s via 192.0.2.123, state TIME_OK, status STA_NANO
ports-used-up:
  by: kubelet
  source: "connect(2), EADDRNOTAVAIL; component-helpers, apimachinery/lease/controller.go [R]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": dial tcp 127.0.0.1:7445: connect: cannot assign requested address"
limit:
  by: solana
  source: "Agave, accounts-db/src/append_vec.rs [S]"
  lines: |
    [$nanos ERROR solana_accounts_db::append_vec] Failed to map the data file (size: 4194304): Cannot allocate memory (os error 12). Please increase sysctl vm.max_map_count or equivalent for your platform.

# network
dns:
  by: kubelet
  source: "Go, net/net.go, DNSError; component-helpers, apimachinery/lease/controller.go [R]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": dial tcp: lookup api.example.org on 127.0.0.53:53: server misbehaving"
dns-loop:
  by: coredns
  anywhere: true
  source: "CoreDNS, plugin/loop/loop.go [R]"
  lines: |
    [FATAL] plugin/loop: Loop (127.0.0.1:55953 -> :53) detected for zone ".", see https://coredns.io/plugins/loop#troubleshooting. Query: "HINFO 4547991504243258144.3688648895315093531."
no-way-out:
  by: kernel
  source: "Talos, internal/pkg/ntp/ntp.go; connect(2), ENETUNREACH [R]"
  every: 10
  lines: |
    [talos] failed looking up "time.example.org", ignored {"component": "controller-runtime", "controller": "time.SyncController", "error": "lookup time.example.org on 192.0.2.53:53: dial udp 192.0.2.53:53: connect: network is unreachable"}
outside-away:
  by: kernel
  source: "siderolabs/discovery-client, pkg/client/client.go [R]"
  times: 3
  lines: |
    [talos] hello failed {"component": "controller-runtime", "controller": "cluster.DiscoveryServiceController", "error": "rpc error: code = DeadlineExceeded desc = context deadline exceeded", "endpoint": "discovery.talos.dev:443"}
no-answer:
  by: coredns
  anywhere: true
  source: "client-go, tools/cache/reflector.go [R]"
  times: 3
  lines: |
    E$klog reflector.go:140] Failed to watch *v1.Service: failed to list *v1.Service: Get "https://10.96.0.1:443/api/v1/services": dial tcp 10.96.0.1:443: i/o timeout

# Kubernetes
stale-connection:
  by: kubelet
  source: "kubernetes/kubernetes#87615 [R]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": write tcp 127.0.0.1:41522->127.0.0.1:7445: use of closed network connection"
webhook:
  by: kubelet
  source: "kubernetes/kubernetes#107678 [R]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Internal error occurred: failed calling webhook \"check.example.org\": context deadline exceeded"
overload:
  by: kubelet
  source: "apimachinery, api/errors/errors.go [R]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="the server has received too many requests and has asked us to try again later"
lease:
  by: kubelet
  source: "component-helpers, apimachinery/lease/controller.go [R]"
  every: 10
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine?timeout=10s\": net/http: request canceled (Client.Timeout exceeded while awaiting headers)"
unknown-client:
  by: kubelet
  source: "Kubernetes, pkg/kubelet/kubelet_node_status.go [R]"
  times: 3
  lines: |
    E$klog kubelet_node_status.go:96] "Unable to register node with API server" err="nodes is forbidden: User \"system:anonymous\" cannot create resource \"nodes\" in API group \"\" at the cluster scope"
network-plugin:
  by: kubelet
  source: "Kubernetes, pkg/kubelet/kubelet.go, updateRuntimeUp [R]"
  times: 3
  lines: |
    E$klog kubelet.go:2855] "Container runtime network not ready" networkReady="NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized"
client-fault:
  by: kube-apiserver
  source: "kubernetes/kubernetes#72102; apiserver, registry/generic/registry/storage_decorator.go [S]"
  lines: |
    F$klog storage_decorator.go:57] Unable to create storage backend: config (&{ /registry [https://10.20.1.11:2379 https://10.20.2.11:2379 https://10.20.3.11:2379] client.key client.crt ca.crt true 0xc0004bd440 <nil> 5m0s 1m0s}), err (context deadline exceeded)
unhealthy:
  by: kernel
  source: "Talos, internal/app/machined/pkg/system/service_runner.go and services/kubelet.go [R]"
  lines: |
    [talos] service[kubelet](Running): Health check failed: expected HTTP status OK, got 500 Internal Server Error
leads-no-more:
  by: kube-scheduler
  source: "client-go, tools/leaderelection/leaderelection.go; Kubernetes, cmd/kube-scheduler/app/server.go [R]"
  lines: |
    I$klog leaderelection.go:285] failed to renew lease kube-system/kube-scheduler: timed out waiting for the condition
    E$klog server.go:242] "Leaderelection lost"
addresses-used-up:
  by: events
  about: Pod
  source: "containernetworking/plugins, host-local/backend/allocator/allocator.go [R]"
  lines: |
    FailedCreatePodSandBox: Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "5d1c": plugin type="flannel" failed (add): failed to allocate for range 0: no IP addresses available in range set: 10.244.3.1-10.244.3.254
volume-held:
  by: events
  about: Pod
  source: "Kubernetes, pkg/controller/volume/attachdetach/reconciler/reconciler.go [R]"
  lines: |
    FailedAttachVolume: Multi-Attach error for volume "data-$pod" Volume is already exclusively attached to one node and can't be attached to another
volume:
  by: events
  about: Pod
  source: "Kubernetes, pkg/volume/util/operationexecutor/operation_generator.go [R]"
  lines: |
    FailedMount: MountVolume.NewMounter initialization failed for volume "data-$pod" : path "/var/mnt/data" does not exist
image:
  by: events
  about: Pod
  source: "Kubernetes, pkg/kubelet/images/image_manager.go [R]"
  lines: |
    Failed: Failed to pull image "registry.example.org/node:1": rpc error: code = NotFound desc = failed to pull and unpack image "registry.example.org/node:1": not found
probes-fail:
  by: events
  about: Pod
  source: "Kubernetes, pkg/kubelet/prober/prober.go [R]"
  times: 12
  lines: |
    Unhealthy: Readiness probe failed: HTTP probe failed with statuscode: 503
runs-low:
  by: events
  about: Node
  source: "Kubernetes, pkg/kubelet/eviction/eviction_manager.go [R]"
  lines: |
    EvictionThresholdMet: Attempting to reclaim ephemeral-storage

# chain nodes
unclean-shutdown:
  by: ethereum
  source: "go-ethereum, internal/shutdowncheck and core/blockchain.go [R]"
  lines: |
    WARN [$geth] Unclean shutdown detected age=1m
    WARN [$geth] Head state missing, repairing number=21,000,128
    INFO [$geth] Rewound to block with state number=21,000,000
missed-fork:
  by: ethereum
  source: "sigp/lighthouse#4202 [R]"
  lines: |
    $lighthouse ERRO Error decoding gossip block error: UnknownFork([1, 2, 3, 4]), service: network
    $lighthouse INFO Syncing est_time: --, distance: 310 slots, peers: 25, service: slot_notifier
bad-block:
  by: solana
  source: "Agave, core/src/repair/cluster_slot_state_verifier.rs [R]"
  lines: |
    [$nanos WARN  solana_core::repair::cluster_slot_state_verifier] Cluster duplicate confirmed slot 468521173 with hash 7q2ZkP4v, but our version has hash 6aw1Hn9c
damaged-chain:
  by: tron
  source: "java-tron, LevelDbDataSourceImpl.java [R]"
  lines: |
    $tron ERROR [main] [DB](LevelDbDataSourceImpl.java:155) Database account corrupted, please delete database directory(output-directory) and restart.
bad-snapshot:
  by: solana
  source: "Agave, runtime/src/snapshot_bank_utils.rs [R]"
  lines: |
    thread 'main' panicked at runtime/src/snapshot_bank_utils.rs:232:9:
    Snapshot bank for slot 468500000 failed to verify
duplicate-identity:
  by: solana
  source: "Agave, gossip/src/cluster_info.rs [R]"
  lines: |
    [$nanos ERROR solana_gossip::cluster_info] duplicate running instances of the same validator node: 2g6SkP4vHn9c
too-slow:
  by: tron
  source: "java-tron, TransactionTrace.java and TronNetDelegate.java [R]"
  times: 2
  lines: |
    $tron ERROR [sync-handle-block] [net](TronNetDelegate.java:281) Process block failed, Num:89491200,ID:0000000005558700, reason: Different resultCode txId: 9f3c, expect: SUCCESS, actual: OUT_OF_TIME
snapshot:
  by: solana
  source: "Agave, validator/src/bootstrap.rs [S]"
  times: 3
  lines: |
    [$nanos WARN  agave_validator::bootstrap] The snapshot download is too slow, throughput: 2097152 < min speed 10485760 bytes/sec, will abort and try a different node.
