"""What the programs of Kubernetes log that decides an incident, and which program a line's source file belongs to.

The messages are those of Kubernetes 1.13 to 1.36: pkg/kubelet (node status, PLEG, prober, eviction, runtime),
client-go's leader election, pkg/controller (node lifecycle, taint eviction, pod GC), the API server, the scheduler and
cloud-provider.
"""

from __future__ import annotations

from meshlab.incident.parse.parsers.words import Words

MESSAGES = Words(
    (
        # An API server that ends because it cannot use etcd, with the members that it was told of
        (
            r"Unable to create storage backend: config \(&\{[^\[]{0,80}\[(?P<endpoints>[^\]]{1,2000})\]",
            "crash",
            "critical",
        ),
        # A controller that takes a member out of etcd (sidero's control plane provider, Cluster API's kubeadm)
        (r"[Rr]emov(?:ing|ed) .{0,40}\bmember\b", "membership", "warning"),
        # A kubelet that goes on using a connection that is closed (kubernetes/kubernetes#87615)
        (r"(?:lease|node).{0,2000}: use of (?P<stale>closed) network connection", "lease", "error"),
        # Who leads among copies of a controller, and whether a node is still heard of
        (r"[Ss]uccessfully acquired lease(?: (?P<lease>[\w/.-]+))?", "lease", "notice"),
        (r"[Ff]ailed to renew lease(?: (?P<lease>[\w/.-]+))?", "lease", "error"),
        (r"[Ll]eader ?election lost|stopped leading", "lease", "critical"),
        (
            r"[Ff]ailed to (?:update|ensure|create) (?:node )?lease|[Ff]ailed to update (?:lock|lease)",
            "lease",
            "error",
        ),
        (r"[Ee]rror retrieving (?:resource|lease) lock", "lease", "error"),
        (r"(?:Unable|Error|unable|error) (?:to update|updating) node status", "lease", "error"),
        # Nodes. After each start a kubelet says that nothing was successful yet: that is no finding.
        (
            r"PLEG is not healthy: pleg was last seen active (?P<runtime>\S+) ago"
            r"|[Cc]ontainer (?P<runtime_>runtime) is down"
            r"|(?:Status|List\w+)(?: with filter)?(?: \S{1,80})? from (?P<runtime__>runtime) service failed.{0,200}"
            r"[Dd]eadline ?[Ee]xceeded|PLEG: Ignoring events.{0,200}code = (?P<runtime___>DeadlineExceeded)",
            "unhealthy",
            "error",
        ),
        (r"^Recording (?P<event>\w+) event message for node (?P<node>\S+)", "state", ""),
        (r"deleting node since it is no longer present in cloud provider: (?P<node>\S+)", "deleted", "error"),
        (
            r"[Nn]odes? \"(?P<node>[^\"]+)\" not found|[Ee]rror getting (?:the current )?node",
            "state",
            "error",
        ),
        (r"Node (?:(?P<node>\S+) )?is (?:unresponsive|NotReady)|Node became not ready", "unhealthy", "error"),
        (r"Node(?: (?P<node>\S+))? hasn't been updated", "unhealthy", "error"),
        (r"Entering master disruption mode|in new state.*Disruption", "unhealthy", "critical"),
        (r"Node is healthy again", "healthy", "notice"),
        (r"[Ss]uccessfully registered node|previously registered", "change", "notice"),
        (
            r"PLEG is not healthy|[Ss]kipping pod synchronization|[Cc]ontainer runtime (?:is down|status check)",
            "unhealthy",
            "error",
        ),
        (
            r"[Rr]untime (?P<network>network) not ready|(?P<network_>cni) plugin not initialized"
            r"|(?P<network__>Network)PluginNotReady|(?P<network___>network) plugin is not ready",
            "pending",
            "error",
        ),
        (
            r"detected new shutdown event|Received termination, signaling|\[graceful-termination\] (?:shutdown|RunPre)",
            "stopped",
            "notice",
        ),
        # A plugin of the network that does not start (flannel's main.go and subnet/kube)
        (
            r"(?:[Ee]rror registering|failed to register) (?P<network>network)(?:.{0,60}node \"(?P<node>[^\"]+)\")?"
            r"|Failed to check (?P<network_>br_netfilter)",
            "pending",
            "error",
        ),
        # Pods: sent away, killed, failing
        (r"Failed to (?P<refused>admit) pod (?P<name>[\w.-]+)_.*node has conditions", "evicted", "warning"),
        (r"viction manager: attempting to reclaim", "overload", "warning"),
        (
            r"viction manager: pods? (?P<name>[\w.-]+)_.*evicted|viction manager: (?:must evict|pods? .*evicted)"
            r"|TaintManager.* delet|Marking for deletion",
            "evicted",
            "warning",
        ),
        (r"[Ss]ys(?:tem)? (?:oom|OOM)|an OOM event", "oom-kill", "critical"),
        (r"failed (?P<probe>liveness|startup) probe, will be restarted", "killed", "error"),
        (r"[Pp]robe(?: for .{1,200})? (?:failed|errored)|probe failed", "unhealthy", "warning"),
        (
            r"(?P<reason>CrashLoopBackOff): .{0,200}? pod=(?P<name>[\w.-]+)_|(?P<reason_>CrashLoopBackOff)"
            r"|back-off .{1,40} restarting failed",
            "crash",
            "error",
        ),
        (
            r"ImagePullBackOff|ErrImagePull|PullImage from image service failed|[Ff]ailed to pull image",
            "pending",
            "error",
        ),
        (r"PodSandbox.{0,40}(?:failed|[Ee]rror)|[Ff]ailed to create (?:pod )?sandbox", "pending", "error"),
        (
            r"MountVolume\.\w+ failed|AttachVolume\.\w+ failed|Unable to (?:attach or )?mount volumes",
            "pending",
            "error",
        ),
        (r"Unable to schedule pod|nodes are available: ", "pending", "warning"),
        (r"[Kk]illing (?:unwanted )?container|ContainerDied", "stopped", ""),
        (r"ContainerStarted", "started", ""),
        (r"(?:force d|^D)eleting [Pp]od|Forced deletion of orphaned [Pp]od", "deleted", "warning"),
        # What a control plane does as a whole
        (
            r"TLS handshake error from (?P<by>\S{1,60}):\d+: (?:EOF|.{0,120}connection reset by peer)",
            "probe",
            "info",
        ),
        (r"(?:health|live|ready)z check failed|\[-\]\S+ failed: reason withheld", "unhealthy", "error"),
        (
            r"Serving securely on|Started kubelet|^Version: v(?P<version>\S+)|^Kubelet version",
            "started",
            "notice",
        ),
        (r"total time: (?P<took>\d+m?s)", "slow", "warning"),
        (r"bootstrap client certificate .* expired", "certificate", "critical"),
    )
)
"""The messages of note, whichever program says them."""

_FILES = {
    "kubelet": """kubelet kubelet_node_status kubelet_pods kubelet_volumes kubelet_getters kuberuntime_manager
        kuberuntime_container kuberuntime_sandbox kuberuntime_image pod_workers prober prober_manager eviction_manager
        setters remote_runtime remote_image nodeshutdown_manager nodeshutdown_manager_linux operation_generator
        reconciler_common status_manager container_manager_linux cpu_manager memory_manager image_gc_manager
        oom_watcher_linux pod_startup_latency_tracker pod_container_deletor pod_container_manager_linux csi_plugin""",
    "kube-apiserver": """storage_decorator httplog dispatcher cacher wrap available_controller finisher genericapiserver
        remote_available_controller local_available_controller lease_manager controlbuf oidc authentication""",
    "kube-controller-manager": """controllermanager garbagecollector replica_set deployment_controller stateful_set
        daemon_controller job_controller cronjob_controllerv2 endpoints_controller gc_controller taint_manager
        attach_detach_controller pv_controller taint_eviction resource_quota_controller range_allocator""",
    "kube-scheduler": "schedule_one scheduler scheduling_queue eventhandlers preemption",
    "kube-proxy": "proxier conntrack server_linux server_others",
    "cloud-controller-manager": "node_controller route_controller aws aws_loadbalancer",
}
PROGRAMS = {f"{file}.go": program for program, files in _FILES.items() for file in files.split()}
"""The program that a source file is of; files that several are built from are left out."""
