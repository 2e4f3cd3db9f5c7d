"""A test cluster with real kubelets, containerd, kube-proxy, CoreDNS and kubeadm's control plane.

Each node is a set of Linux namespaces. No Docker or registry is needed. Start reading at `cluster.py`.
"""
