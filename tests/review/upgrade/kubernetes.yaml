kubelet-without-cloud-config:
  to: kubernetes=1.34
  versions: {kubernetes: v1.33.4}
  concerned: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.cloud-config"]}
  sound: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.cloud-provider"]}
static-pods-alone:
  to: kubernetes=1.34
  versions: {kubernetes: v1.33.4}
  concerned: {left-out: ["worker.yaml:30: machine.pods"]}
kubelet-without-pause-image:
  to: kubernetes=1.35
  versions: {kubernetes: v1.34.2}
  concerned: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.pod-infra-container-image"]}
  sound: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.rotate-server-certificates"]}
feature-gates-depend-on-each-other:
  to: kubernetes=1.35
  versions: {kubernetes: v1.34.2}
  concerned: {left-out: ["patch.yaml:4: cluster.apiServer.extraArgs.feature-gates"]}
ipvs-is-on-its-way-out:
  to: kubernetes=1.35
  versions: {kubernetes: v1.34.2}
  concerned: {left-out: ["controlplane.yaml:90: cluster.proxy.mode: ipvs"]}
cached-images-need-credentials:
  to: kubernetes=1.35
  versions: {kubernetes: v1.34.2}
  concerned: {applications: {shop: {machines: [worker-1], image: "registry.small.example/shop:2.1"}}}
  sound: {applications: {shop: {machines: [worker-1], image: "ghcr.io/small/shop:2.1"}, cache: {image: "valkey/valkey:9"}}}
kubelet-without-cadvisor-arguments:
  to: talos=1.14,kubernetes=1.37
  concerned: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.storage-driver-db"]}
  sound: {left-out: ["worker.yaml:12: machine.kubelet.extraArgs.housekeeping-interval"]}
