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
  source: "etcd-io/etcd 3.6.4, server/etcdserver/raft.go [S]"
  lines: |
    {"level":"warn","ts":"$iso","caller":"etcdserver/raft.go:369","msg":"leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk","to":"3b9c6f21d07e5a84","heartbeat-interval":"100ms","expected-duration":"200ms","exceeded-duration":"488.2ms"}
slow-answers:
  by: etcd
  source: "etcd-io/etcd 3.6.4, server/etcdserver/txn/util.go [S]"
  times: 3
  lines: |
    {"level":"warn","ts":"$iso","caller":"txn/util.go:93","msg":"apply request took too long","took":"2.41s","expected-duration":"100ms","prefix":"read-only range ","request":"key:\"/registry/pods/\" range_end:\"/registry/pods0\" ","response":"range_response_count:9120 size:81203311"}
too-few-started:
  by: kernel
  source: "etcd-io/etcd 3.6.4, api/v3rpc/rpctypes/error.go; siderolabs/talos 1.12.0, v1alpha1_server.go, v1alpha1_controller.go, internal/pkg/etcd/etcd.go; go-retry 0.3.3 [S]"
  lines: |
    [talos] upgrade failed: error running phase 4 in upgrade sequence: task 1/1: failed, failed to leave cluster: 1 error(s) occurred:
    	failed to remove member 5218892699632570834: etcdserver: re-configuration failed due to not enough started members
etcd-mute:
  by: kube-apiserver
  source: "kubernetes/apiserver 0.34.1, pkg/endpoints/handlers/responsewriters/status.go; apimachinery, pkg/util/runtime/runtime.go [S]"
  times: 3
  lines: |
    E$klog status.go:71] "Unhandled Error" err="apiserver received an error that is not an metav1.Status: rpctypes.EtcdError{code:0xe, desc:\"etcdserver: request timed out\"}: etcdserver: request timed out" logger="UnhandledError"
revision-back:
  by: kubelet
  source: "kubernetes/apiserver 0.34.1, pkg/storage/errors.go; client-go, tools/cache/reflector.go [S]"
  times: 3
  lines: |
    E$klog reflector.go:205] "Failed to watch" err="failed to list *v1.Pod: Timeout: Too large resource version: 910244, current: 7120" logger="UnhandledError" reflector="pkg/kubelet/config/apiserver.go:66" type="*v1.Pod"

# Vault
audit-blocked:
  by: vault
  source: "hashicorp/vault 1.20.4, vault/request_handling.go [S]; our pods audit on their standard output too, so a full volume does not stop them"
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
  source: "hashicorp/vault 1.20.4, command/server.go, vault/init.go, vault/seal_util.go, vault/seal/seal.go; go-kms-wrapping [S]"
  lines: |
    $iso [WARN]  failed to unseal core:
      error=
      | fetching stored unseal keys failed: failed to decrypt keys from storage: error decrypting seal wrapped value
      | error decrypting using seal awskms: error decrypting data encryption key: AccessDeniedException
other-keys:
  by: vault
  source: "hashicorp/vault 1.20.4, command/server.go, vault/init.go, vault/seal_util.go, vault/seal/seal.go [S]"
  lines: |
    $iso [WARN]  failed to unseal core:
      error=
      | fetching stored unseal keys failed: invalid key: failed to decrypt keys from storage: error decrypting seal wrapped value
      | error decrypting using seal awskms: cipher: message authentication failed
uninitialized:
  by: vault
  source: "hashicorp/vault 1.20.4, vault/init.go [S]"
  lines: |
    $iso [INFO]  core: security barrier not initialized
vault-loopback:
  by: vault
  by-peer: true
  source: "hashicorp/raft 1.7.3, raft.go [S]"
  lines: |
    $iso [INFO]  storage.raft: updating configuration: command=AddVoter server-id=$pod server-addr=127.0.0.1:8201 servers="[{Suffrage:Voter ID:$peer Address:$peer.vault-internal:8201} {Suffrage:Voter ID:$pod Address:127.0.0.1:8201}]"
name-gone:
  by: vault
  by-peer: true
  source: "hashicorp/raft 1.7.3, replication.go; Go 1.26, net/net.go [S]"
  times: 2
  lines: |
    $iso [ERROR] storage.raft: failed to appendEntries to: peer="{Voter $pod $pod.vault-internal:8201}" error="dial tcp: lookup $pod.vault-internal on 10.96.0.10:53: no such host"

# machines
oom-kill:
  by: kernel
  source: "Linux, mm/oom_kill.c, __oom_kill_process [S]"
  lines: |
    Out of memory: Killed process 4211 (vault) total-vm:7340032kB, anon-rss:6291456kB, file-rss:0kB, shmem-rss:0kB, UID:100 pgtables:12800kB oom_score_adj:999
kernel-failed:
  by: kernel
  source: "Linux, kernel/panic.c [S]"
  lines: |
    Kernel panic - not syncing: Fatal exception in interrupt
hardware:
  by: kernel
  source: "Linux, block/blk-mq.c, blk_print_req_error [S]"
  lines: |
    critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2
filesystem:
  by: kernel
  source: "Linux, fs/xfs/xfs_error.c, xfs_corruption_error [S]"
  lines: |
    XFS (nvme0n1p6): Corruption detected. Unmount and run xfs_repair
connections-full:
  by: kernel
  source: "Linux, net/netfilter/nf_conntrack_core.c [S]"
  lines: |
    nf_conntrack: nf_conntrack: table full, dropping packet
killed-by-oom-controller:
  by: kernel
  source: "siderolabs/talos 1.12.0, internal/app/machined/pkg/controllers/runtime/oom.go [S]"
  lines: |
    [talos] Sending SIGKILL to cgroup {"controller": "runtime.OOMController", "cgroup": "/sys/fs/cgroup/kubepods/burstable/pod1"}
clock-step:
  by: kernel
  source: "siderolabs/talos 1.12.0, internal/pkg/ntp/ntp.go [S]"
  lines: |
    [talos] adjusting time (jump) by 1m30s via 192.0.2.123, state TIME_OK, status STA_NANO
ports-used-up:
  by: kubelet
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, syscall, EADDRNOTAVAIL [S]"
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
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, net/dnsclient_unix.go [S]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": dial tcp: lookup api.example.org on 127.0.0.53:53: server misbehaving"
dns-loop:
  by: coredns
  anywhere: true
  source: "coredns/coredns 1.12.1, plugin/loop/loop.go [S]"
  lines: |
    [FATAL] plugin/loop: Loop (127.0.0.1:55953 -> :53) detected for zone ".", see https://coredns.io/plugins/loop#troubleshooting. Query: "HINFO 4547991504243258144.3688648895315093531."
no-way-out:
  by: kernel
  source: "siderolabs/talos 1.12.0, internal/pkg/ntp/ntp.go; Go 1.26, syscall, ENETUNREACH [S]"
  every: 10
  lines: |
    [talos] failed looking up "time.example.org", ignored {"component": "controller-runtime", "controller": "time.SyncController", "error": "lookup time.example.org on 192.0.2.53:53: dial udp 192.0.2.53:53: connect: network is unreachable"}
outside-away:
  by: kernel
  source: "siderolabs/discovery-client 0.1.13, pkg/client/client.go [S]"
  times: 3
  lines: |
    [talos] hello failed {"component": "controller-runtime", "controller": "cluster.DiscoveryServiceController", "error": "rpc error: code = DeadlineExceeded desc = context deadline exceeded", "endpoint": "discovery.talos.dev:443"}
no-answer:
  by: coredns
  anywhere: true
  source: "coredns/coredns 1.12.1, plugin/kubernetes/logger.go; what client-go's reflector says through it, as published logs have it [S]"
  times: 3
  lines: |
    [INFO] plugin/kubernetes: pkg/mod/k8s.io/client-go@v0.32.3/tools/cache/reflector.go:251: failed to list *v1.Service: Get "https://10.96.0.1:443/api/v1/services?limit=500&resourceVersion=0": dial tcp 10.96.0.1:443: i/o timeout

# Kubernetes
stale-connection:
  by: kubelet
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, internal/poll/fd.go [S]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": write tcp 127.0.0.1:41522->127.0.0.1:7445: use of closed network connection"
webhook:
  by: kubelet
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; apiserver, pkg/util/webhook/error.go [S]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Internal error occurred: failed calling webhook \"check.example.org\": context deadline exceeded"
overload:
  by: kubelet
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; apimachinery, pkg/api/errors/errors.go [S]"
  times: 5
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="the server has received too many requests and has asked us to try again later"
lease:
  by: kubelet
  source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, net/http/client.go [S]"
  every: 10
  lines: |
    E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine?timeout=10s\": net/http: request canceled (Client.Timeout exceeded while awaiting headers)"
unknown-client:
  by: kubelet
  source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/kubelet_node_status.go; apiserver, pkg/endpoints/handlers/responsewriters/errors.go [S]"
  times: 3
  lines: |
    E$klog kubelet_node_status.go:113] "Unable to register node with API server, error getting existing node" err="nodes \"$machine\" is forbidden: User \"system:anonymous\" cannot get resource \"nodes\" in API group \"\" at the cluster scope" node="$machine"
network-plugin:
  by: kubelet
  source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/kubelet.go; containerd 2.1.4, internal/cri/server/status.go [S]"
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
  source: "siderolabs/talos 1.12.0, internal/app/machined/pkg/system/service_runner.go and services/kubelet.go [S]"
  lines: |
    [talos] service[kubelet](Running): Health check failed: expected HTTP status OK, got 500 Internal Server Error
leads-no-more:
  by: kube-scheduler
  source: "kubernetes/kubernetes 1.34.1, cmd/kube-scheduler/app/server.go; client-go, tools/leaderelection/leaderelection.go [S]"
  lines: |
    I$klog leaderelection.go:285] failed to renew lease kube-system/kube-scheduler: context deadline exceeded
    E$klog server.go:242] "Leaderelection lost"
addresses-used-up:
  by: events
  about: Pod
  source: "containernetworking/plugins 1.7.1, plugins/ipam/host-local; kubernetes/kubernetes 1.34.1, pkg/kubelet/kuberuntime/kuberuntime_manager.go [S]"
  lines: |
    FailedCreatePodSandBox: Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "5d1c": plugin type="flannel" failed (add): failed to allocate for range 0: no IP addresses available in range set: 10.244.3.1-10.244.3.254
volume-held:
  by: events
  about: Pod
  source: "kubernetes/kubernetes 1.34.1, pkg/controller/volume/attachdetach/reconciler/reconciler.go [S]"
  lines: |
    FailedAttachVolume: Multi-Attach error for volume "data-$pod" Volume is already exclusively attached to one node and can't be attached to another
volume:
  by: events
  about: Pod
  source: "kubernetes/kubernetes 1.34.1, pkg/volume/util/operationexecutor/operation_generator.go [S]"
  lines: |
    FailedMount: MountVolume.NewMounter initialization failed for volume "data-$pod" : path "/var/mnt/data" does not exist
image:
  by: events
  about: Pod
  source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/images/image_manager.go; containerd 2.1.4, internal/cri/server/images/image_pull.go [S]"
  lines: |
    Failed: Failed to pull image "registry.example.org/node:1": rpc error: code = NotFound desc = failed to pull and unpack image "registry.example.org/node:1": not found
probes-fail:
  by: events
  about: Pod
  source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/prober/prober.go, pkg/probe/http/http.go [S]"
  times: 12
  lines: |
    Unhealthy: Readiness probe failed: HTTP probe failed with statuscode: 503
runs-low:
  by: events
  about: Node
  source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/eviction/eviction_manager.go [S]"
  lines: |
    EvictionThresholdMet: Attempting to reclaim ephemeral-storage

# chain nodes
unclean-shutdown:
  by: ethereum
  source: "ethereum/go-ethereum 1.16.3, internal/shutdowncheck/shutdown_tracker.go, core/blockchain.go [S]"
  lines: |
    WARN [$geth] Unclean shutdown detected booted=2026-05-02T03:00:10+0000 age=1m
    WARN [$geth] Head state missing, repairing number=21,000,128 hash=8a51c3..0d27e4
    INFO [$geth] Rewound to block with state number=21,000,000 hash=f5e1d1..b3c09a
missed-fork:
  by: ethereum
  source: "sigp/lighthouse#4202 [R]; the first line is not in the source of Lighthouse 4.0.1"
  lines: |
    $lighthouse ERRO Error decoding gossip block error: UnknownFork([1, 2, 3, 4]), service: network
    $lighthouse INFO Syncing est_time: --, distance: 310 slots, peers: 25, service: slot_notifier
bad-block:
  by: solana
  source: "anza-xyz/agave at 0712be36, core/src/repair/cluster_slot_state_verifier.rs [S]"
  lines: |
    [$nanos WARN  solana_core::repair::cluster_slot_state_verifier] Cluster duplicate confirmed slot 468521173 with hash 7q2ZkP4v, but our version has hash 6aw1Hn9c
damaged-chain:
  by: tron
  source: "tronprotocol/java-tron 4.8.0, LevelDbDataSourceImpl.java [S]"
  lines: |
    $tron ERROR [main] [DB](LevelDbDataSourceImpl.java:155) Database account corrupted, please delete database directory(output-directory) and restart.
bad-snapshot:
  by: solana
  source: "anza-xyz/agave at 01277824, runtime/src/snapshot_bank_utils.rs [S]"
  lines: |
    thread 'main' panicked at runtime/src/snapshot_bank_utils.rs:232:9:
    Snapshot bank for slot 468500000 failed to verify
duplicate-identity:
  by: solana
  source: "anza-xyz/agave, gossip/src/cluster_info.rs, as #8752 cites it [S]"
  lines: |
    [$nanos ERROR solana_gossip::cluster_info] duplicate running instances of the same validator node: 2g6SkP4vHn9c
too-slow:
  by: tron
  source: "tronprotocol/java-tron 4.8.0, TransactionTrace.java and TronNetDelegate.java [S]"
  times: 2
  lines: |
    $tron ERROR [sync-handle-block] [net](TronNetDelegate.java:281) Process block failed, Num:89491200,ID:0000000005558700, reason: different resultCode txId: 9f3c, expect: SUCCESS, actual: OUT_OF_TIME
snapshot:
  by: solana
  source: "Agave, validator/src/bootstrap.rs [S]"
  times: 3
  lines: |
    [$nanos WARN  agave_validator::bootstrap] The snapshot download is too slow, throughput: 2097152 < min speed 10485760 bytes/sec, will abort and try a different node.
