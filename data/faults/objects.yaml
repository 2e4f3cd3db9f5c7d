# Faults that `incident/graph/` finds in the objects of a snapshot. The format is described in docs/faults.md.

node-unreachable:
  title: '{component} stopped reporting its status'
  kind: unhealthy
  role: intermediate
  severity: major
  persistent: true
  leads-to: [lease, unhealthy, pending, refused, timeout]
  check:
    - talosctl -n {address} services
    - kubectl describe nodes
  advice:
    do: check whether the machine responds; if it does, read the kubelet's state and log
    why: the machine is down, its kubelet has stopped, or it cannot reach the API server
    never: 'do not force-delete its pods: they may still be running and writing'
  scenario: 'fail: kubelet, machine: worker-1'

node-not-ready:
  title: '{component} is not Ready'
  kind: unhealthy
  role: intermediate
  severity: major
  persistent: true
  leads-to: [unhealthy, pending]
  check:
    - kubectl describe node {node}
    - kubectl describe nodes
  advice:
    do: fix what the Ready condition reports
    why: no pods are scheduled on the node, and its pods are evicted after five minutes
  scenario: 'fail: kubelet, machine: worker-1'

service-fails:
  title: the Talos service {program} on {component} is failing
  kind: unhealthy
  role: intermediate
  severity: major
  persistent: true
  leads-to: [unhealthy, lease, pending, refused, timeout, peer-lost]
  check:
    - talosctl -n {address} service {program}
    - talosctl -n {address} services
  advice:
    do: fix the error in the service's events or log
    why: Talos restarts a failed service, so it keeps failing until the cause is removed

api-server-exits:
  title: kube-apiserver on {component} exits with an error
  kind: crash
  role: intermediate
  severity: critical
  state: down
  persistent: true
  leads-to: [lease, unhealthy, refused, timeout, pending, crash]
  check: talosctl -n {address} containers -k
  advice:
    do: fix the quoted error; start with the last change to cluster.apiServer in the machine configuration
    why: the kubelet restarts the API server with the same configuration, at intervals of up to five minutes
    never: do not change etcd's members or data because of this error alone
  scenario: 'fail: kubernetes-api, machine: master-1'

scheduler-down:
  title: '{component} is not scheduling pods'
  kind: unhealthy
  role: intermediate
  severity: major
  persistent: true
  leads-to: [pending]
  check: kubectl -n kube-system get pods,leases -o wide
  advice:
    do: check that the scheduler is running and holds its lease
    why: a running scheduler either assigns a pod or reports why it cannot
  scenario: 'refuse-pods: kubernetes-api'

container-exits:
  title: a container exits with an error in {component}
  kind: crash
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [unhealthy, crash, refused, timeout]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --previous
    - kubectl logs {pod} --all-containers --ignore-errors --previous
    - kubectl get pods -A -o wide
  advice:
    do: fix the quoted error
    why: the container fails in the same way after every restart
  scenario: 'fail: tron, machine: worker-3'

liveness-fails:
  title: the kubelet restarts {component} because a probe fails
  kind: crash
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [unhealthy, crash, refused, timeout]
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: compare the probe's port, protocol and path with what the container serves, and its delay with the startup time
    why: a failing liveness or startup probe stops the container even if the application works

claim-unbound:
  title: '{component} is not bound to a volume'
  kind: pending
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [pending]
  check:
    - kubectl -n {namespace} describe pvc {name}
    - kubectl get pvc,pv,storageclass -A
  advice:
    do: compare the claim's class, size, access modes and selector with the available volumes and storage classes
    why: a pod is not scheduled until all its claims can be bound

missing-reference:
  title: '{component} refers to an object that does not exist'
  kind: pending
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [pending, unhealthy]
  check:
    - kubectl -n {namespace} get serviceaccounts,configmaps,secrets,pvc
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: create the account, claim, Secret, ConfigMap or key in the quoted error, or correct its name in the workload
    why: Kubernetes retries until it exists

pods-rejected:
  title: the API server rejects the pods of {component}
  kind: pending
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [pending, unhealthy]
  check:
    - kubectl -n {namespace} get events --field-selector reason=FailedCreate
    - kubectl get events -A --field-selector reason=FailedCreate
  advice:
    do: change the pod template or the admission policy as the rejection asks
    why: a rejected pod is never created, so only its controller reports the reason
  scenario: 'refuse-pods: kubernetes-api'

zero-replicas:
  title: '{component} is scaled to zero replicas'
  kind: pending
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [refused, timeout]
  check:
    - kubectl -n {namespace} get deployments,statefulsets,hpa
    - kubectl get deployments,statefulsets,hpa -A
  advice:
    do: scale it up, unless it was stopped on purpose
    why: its Service has no endpoints, so clients are refused

no-endpoints:
  title: '{component} has no endpoints'
  kind: config
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [refused, timeout]
  check:
    - kubectl -n {namespace} get pods --show-labels
    - kubectl get services -A -o wide
  advice:
    do: make the Service's selector match the labels of its pods
    why: a Service forwards only to ready pods that have every label of its selector

service-port:
  title: '{component} forwards to a port that its pods do not declare'
  kind: config
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [refused, timeout]
  check:
    - kubectl -n {namespace} describe service {name}
    - kubectl get services -A -o wide
  advice:
    do: set the Service's targetPort and protocol to what the container listens on
    why: Kubernetes does not check that anything listens on a target port

missing-service:
  title: '{component} does not exist'
  kind: config
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [dns, refused, timeout]
  check:
    - kubectl -n {namespace} get services,resourcequotas
    - kubectl get services,resourcequotas -A
  advice:
    do: create the Service; if a quota is exhausted, raise it first
    why: a name resolves only while its Service exists

wrong-address:
  title: '{component} is configured with an address that no Service has'
  kind: config
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [dns, refused, timeout]
  check:
    - kubectl -n {namespace} get services
    - kubectl get services -A
  advice:
    do: correct the name or port in the quoted variable
    why: a Service accepts connections only under its own name and on its own ports

service-unreachable:
  title: '{component} cannot connect to a Service that has ready pods'
  kind: timeout
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [dns, refused, timeout, unhealthy]
  check:
    - kubectl get pods -A -o wide --field-selector spec.nodeName={node}
    - kubectl get networkpolicies -A
  advice:
    do: check the Service proxy (kube-proxy or the CNI agent) on the client's node, then network policies and DNS
    why: the Service and its pods are healthy, so the fault is between them and the client

dependency-fails:
  title: clients fail on {component}
  kind: refused
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [crash, refused, timeout, unhealthy]
  check:
    - kubectl -n {namespace} logs service/{name} --all-containers --ignore-errors --tail=100
    - kubectl get networkpolicies -A
  advice:
    do: check the server's log, connection limit and credentials, and the network path to it
    why: different workloads fail on it, or a client that has not changed
    never: do not roll back the clients because of this error alone

lookups-fail:
  title: DNS lookups of existing Services fail on {component}
  kind: dns
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [crash, dns, refused, timeout, unhealthy]
  check: kubectl -n kube-system get configmap coredns -o yaml
  advice:
    do: check the log of CoreDNS, the cluster domain in its Corefile, and network policies for port 53
    why: the probes of CoreDNS do not test a lookup
    never: do not roll back the clients because of this error alone

errors-repeat:
  title: an error keeps repeating in {component}, although the probes pass
  kind: unhealthy
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [crash, refused, timeout, unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: fix the quoted error; if a change preceded it, revert that
    why: the probes do not test the operation that fails

requests-fail:
  title: requests fail in {component}, although the probes pass
  kind: unhealthy
  role: symptom
  severity: major
  subject: pod
  persistent: true
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: repeat the quoted request, and read the response and the logs of the servers behind it
    why: an access log shows the status, but not its reason

stale-address:
  title: an outdated address is still used by {component}
  kind: config
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [refused, timeout, unhealthy]
  check: kubectl get services -A
  advice:
    do: restart the client, so that it resolves the Service's name again
    why: some programs resolve names only when they start, and a recreated Service gets another cluster IP

pod-not-ready:
  title: '{component} is not ready'
  kind: unhealthy
  role: symptom
  severity: minor
  subject: pod
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl describe pod {pod}
    - kubectl get pods -A -o wide
  advice:
    do: read the pod's conditions, events and log
    why: its status does not show why it is not ready

job-failed:
  title: '{component} failed'
  kind: crash
  role: intermediate
  severity: major
  subject: pod
  persistent: true
  leads-to: [crash, unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors
    - kubectl -n {namespace} describe job {name}
    - kubectl logs {pod} --all-containers --ignore-errors
    - kubectl get jobs -A
  advice:
    do: fix the error of the failed run, and check what it left unfinished before you run it again
    why: Kubernetes does not retry a Job after its backoff limit or deadline

evicted-repeatedly:
  title: the kubelet evicts the pods of {component}
  kind: evicted
  role: cause
  severity: major
  subject: pod
  persistent: true
  leads-to: [evicted, pending, unhealthy]
  check:
    - kubectl -n {namespace} get events --field-selector reason=Evicted
    - kubectl get events -A --field-selector reason=Evicted
  advice:
    do: reduce the pods' use of the resource in the eviction message, or raise their request and limit for it
    why: each replacement is ready only until it is evicted too
