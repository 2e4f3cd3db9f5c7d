"""The messages of Kubernetes components, and the component that each source file belongs to."""

from meshlab.incident.parse.parsers.classifier import MessageClassifier

MESSAGE_CLASSIFIER = MessageClassifier("kubernetes.components")
"""The classifier shared by all Kubernetes components."""

_SOURCE_FILES_BY_PROGRAM = {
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
PROGRAM_BY_SOURCE_FILE = {
    f"{file}.go": program for program, files in _SOURCE_FILES_BY_PROGRAM.items() for file in files.split()
}
"""The component for each Go source file. Files that several components share are omitted."""
