kubernetes-talos-mismatch:
  error: {versions: {talos: v1.12.0, kubernetes: v1.36.3}}
  sound: {versions: {talos: v1.7.0, kubernetes: v1.30.4}}
untested-version:
  warning: {versions: {talos: v1.15.0}}
  sound: {versions: {talos: v1.14.7}}
facts-expired:
  warning: {facts: [{what: meshlab, needs: talos, lowest: '1.12', highest: '1.14', checked: '2025'}]}
etcd-too-old:
  warning: {versions: {etcd: 3.4.16}}
  sound: {versions: {etcd: 3.6.12}}
omni-asks-through-masters:
  warning: {versions: {omni: v1.6.6}, orchestrator: {hosted: self}}
  sound: {versions: {omni: v1.7.3}, orchestrator: {hosted: self}}
talos-lacks-security-fixes:
  warning: {versions: {talos: v1.14.7}}
  sound: {versions: {talos: v1.14.8}}
firewall-blocks-omni-tunnel:
  warning: {versions: {talos: v1.13.9}, orchestrator: {hosted: self}}
  sound: {versions: {talos: v1.14.8}, orchestrator: {hosted: self}}
raft-without-pre-vote:
  warning: {raft-groups: {etcd: {prevote: false}}}
chain-client-too-old:
  error: {workloads: {ethereum: {role: ethereum, machines: [worker-1], image: "ethereum/client-go:v1.15.11"}}}
  sound: {workloads: {ethereum: {role: ethereum, machines: [worker-1], image: "ethereum/client-go:v1.17"}}}
chain-forks-unknown:
  warning: {workloads: {ethereum: {role: ethereum, machines: [worker-1], image: "ethereum/client-go:latest"}}}
image-not-published:
  error: {workloads: {solana: {role: solana, machines: [worker-1], image: "anzaxyz/agave:v4.2.2"}}}
  sound: {workloads: {solana: {role: solana, machines: [worker-1], image: "registry.example/agave:v4.2.2"}}}
