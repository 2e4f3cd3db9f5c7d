# Faults of etcd. The format is described in docs/faults.md.

slow-disk:
  title: the disk of {component} is slow
  role: cause
  severity: major
  leads-to: [election, no-leader, lease, unhealthy, peer-lost, timeout, hardware, stalled, slow]
  signatures:
    - program: [kernel]
      event: [slow-disk]
      level: error
      matches: 'May  2 03:04:05 node-1 kernel: nvme nvme1: I/O 12 QID 3 timeout, aborting'
      ignores: 'May  2 03:04:05 node-1 kernel: nvme nvme1: 4/0/0 default/read/poll queues'
  check: talosctl -n {address} read /proc/pressure/io
  advice:
    do: reduce the I/O load on {component}, or give etcd a dedicated disk with a 99th percentile fsync latency below 10 ms
    why: a leader that waits for its disk sends heartbeats late and loses leadership
    never: 'do not just raise the election timeout: API writes would still wait for the disk'
  scenario: 'stall-disk: master-1, for: 1m'
  injection:
    effect: stall-disk master-1

late-heartbeats:
  title: the etcd leader on {component} sends heartbeats late (slow disk or busy CPU)
  kind: slow-disk
  role: intermediate
  severity: minor
  leads-to: [election, no-leader, lease, unhealthy, peer-lost, timeout]
  check: talosctl -n {address} read /proc/pressure/io
  advice:
    do: check disk and CPU pressure on {component}, and move workloads that compete with etcd
    why: a leader writes to disk before it sends heartbeats, and late heartbeats trigger elections
    never: 'do not just raise the election timeout: API writes would still wait'
  injection:
    effect: throttle etcd master-1
    symptoms: inject-log late-heartbeats master-1
    log:
      by: etcd
      source: "etcd-io/etcd 3.6.4, server/etcdserver/raft.go [S]"
      lines: |
        {"level":"warn","ts":"$iso","caller":"etcdserver/raft.go:369","msg":"leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk","to":"3b9c6f21d07e5a84","heartbeat-interval":"100ms","expected-duration":"200ms","exceeded-duration":"488.2ms"}

slow-answers:
  title: etcd requests are slow on {component}
  kind: slow
  role: symptom
  severity: minor
  leads-to: [election, no-leader, lease, unhealthy, timeout]
  check: talosctl -n {address} read /proc/pressure/io
  advice:
    do: check disk and CPU pressure, and look for clients that send large list requests
    why: each write waits for a majority of disks, and a large list delays other requests
    never: do not just raise client timeouts
  injection:
    effect: throttle etcd master-1
    symptoms: inject-log slow-answers master-1
    limitation: not reported once a member has logged a slow disk or late heartbeats, as on a busy host
    log:
      by: etcd
      source: "etcd-io/etcd 3.6.4, server/etcdserver/txn/util.go [S]"
      times: 3
      lines: |
        {"level":"warn","ts":"$iso","caller":"txn/util.go:93","msg":"apply request took too long","took":"2.41s","expected-duration":"100ms","prefix":"read-only range ","request":"key:\"/registry/pods/\" range_end:\"/registry/pods0\" ","response":"range_response_count:9120 size:81203311"}

nospace:
  title: '{component} exceeded its database quota and rejects writes'
  role: cause
  severity: critical
  persistent: true
  leads-to: [lease, unhealthy, audit-blocked, crash]
  check: talosctl etcd alarm list
  advice:
    do: compact, defragment the members one at a time (the leader last), disarm the alarm, then raise the quota
    why: compaction alone frees no disk space, and the alarm stays until it is disarmed
    never: 'do not defragment all members at once: a member blocks while it is defragmented'
  scenario: 'fill: etcd'
  injection:
    effect: fill etcd

corrupt:
  title: etcd data is corrupt on {component}
  role: cause
  severity: critical
  persistent: true
  leads-to: [election, no-leader, lease, unhealthy, crash, peer-lost, diskless]
  signatures:
    - operation: 'panic: (?:freepages: |invalid freelist page|page \d+ already freed|assertion failed: Page expected|invalid page type)'
      error: 'etcd/(?:server|mvcc|etcdserver)|\betcd\[\d+\]: '
      matches: 'May  2 03:04:05 node-1 etcd[7]: panic: invalid freelist page: 0, page type is meta'
      ignores: 'panic: page 7 already freed'
    - program: [etcd]
      error: 'panic: (?:freepages: |invalid freelist page|page \d+ already freed|assertion failed: Page expected|invalid page type)'
      matches: 'May  2 03:04:05 node-1 etcd: panic: invalid page type: 7: 10'
  check: talosctl -n {address} logs etcd
  advice:
    do: check that the other members are healthy and have quorum, and take a snapshot from one of them
    why: a member can get an intact copy from the others
    never: do not restore a snapshot while the others have quorum
    destructive: remove {component} from etcd, wipe its EPHEMERAL partition and let it rejoin
    confirmed-by: etcd-member-down
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: member spoil master-2

lost-log:
  title: '{component} lost its etcd log and restarted with its old member id'
  kind: corrupt
  role: cause
  severity: critical
  persistent: true
  leads-to: [election, no-leader, lease, unhealthy, crash, peer-lost, diskless]
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
  check: talosctl -n {address} logs etcd
  advice:
    do: check that the other members have quorum, and that the data directory of {component} is mounted
    why: the others rely on entries that it acknowledged and no longer has
    never: do not restart it with its old identity, or restore a snapshot while the others have quorum
    destructive: remove {component} from etcd, wipe its EPHEMERAL partition and let it join as a new member
    confirmed-by: etcd-member-down
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: member forget master-2

misjoined:
  title: the initial cluster configured on {component} does not match etcd's membership
  kind: membership
  role: cause
  severity: major
  state: down
  persistent: true
  leads-to: [election, no-leader, lease, unhealthy, crash, peer-lost, membership, diskless]
  signatures:
    - error: 'member \S+ has already been bootstrapped|member count is unequal|unmatched member while checking PeerURLs|could(?:n''t| not) find local name|does not include the local member'
      matches: 'discovery failed: member 8e9e05c52164694d has already been bootstrapped'
      ignores: etcd data directory is not empty
    - error: 'but missing from --initial-(?:cluster|advertise-peer-urls)=|initial cluster \S+ has duplicate url|failed to resolve \S+ to match --initial-cluster'
      matches: '--initial-advertise-peer-urls has https://10.0.0.2:2380 but missing from --initial-cluster=a=https://10.0.0.3:2380'
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
    - error: 'ready to serve client requests'
      matches: 'ready to serve client requests'
  confirmation:
    - error: 'service\[etcd\].*(?:going to restart|failed)'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Waiting): Error running Containerd(etcd), going to restart forever'
  check: talosctl etcd members
  advice:
    do: compare its initial cluster setting with the member list
    why: etcd bootstraps a member only once, and only if both lists agree
    never: 'do not start it with --force-new-cluster: that creates a second cluster'
    destructive: remove its old member entry, wipe its data and let it rejoin
    confirmed-by: etcd-member-down
  injection:
    effect: member misjoin master-2

removed-alive:
  title: '{component} was removed from etcd while it was running'
  kind: membership
  role: cause
  severity: major
  persistent: true
  leads-to: [crash, peer-lost, membership, election, no-leader, lease, unhealthy]
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
  check: talosctl etcd members
  advice:
    do: confirm that {component} is missing from the member list and that the others are healthy
    why: its data belongs to a removed member, so etcd exits at every start
    never: 'do not bootstrap it or restore a snapshot: the other members have the data'
    destructive: wipe EPHEMERAL on {component} only, with talosctl reset --system-labels-to-wipe=EPHEMERAL, so that it rejoins
    destructive-commands: talosctl -n {address} reset --system-labels-to-wipe=EPHEMERAL --graceful=false --reboot
    confirmed-by: etcd-member-down
  scenario: 'remove: etcd, machine: master-2'
  injection:
    effect: member remove master-2

zombie-voters:
  title: removed etcd members count as voters again since {component} was upgraded
  kind: membership
  role: cause
  severity: critical
  persistent: true
  leads-to: [peer-lost, membership, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} etcd members
  advice:
    do: compare the member list with the running control plane nodes
    why: etcd 3.6 reads membership from the v3 store, where older versions left removed members
    never: 'do not upgrade a second member: the stale voters count towards quorum'
    destructive: roll {component} back to its previous etcd version, upgrade all members to 3.5.26 first, then remove the stale members
    confirmed-by: dead-voter
  scenario: 'add-voter: etcd'
  injection:
    effect: member ghost master-1
    limitation: reproduces the effect only, without the fault's log lines

members-differ:
  title: the member list of {component} differs from the running members
  kind: membership
  role: intermediate
  severity: major
  persistent: true
  leads-to: [peer-lost, election, no-leader, lease, unhealthy]
  check: talosctl etcd members
  advice:
    do: compare the member list with the running control plane nodes before adding a member
    why: every dead voter counts towards quorum
    destructive: remove members that no longer exist, one at a time
    confirmed-by: dead-voter
  scenario: 'add-voter: etcd'
  injection:
    effect: member ghost master-1

too-few-started:
  title: '{component} rejects membership changes because too few members are running'
  kind: membership
  role: intermediate
  severity: major
  state: none
  leads-to: [membership, crash, unhealthy]
  signatures:
    - error: re-configuration failed due to not enough started members
      component: etcd
      matches: 'failed to remove member 17: etcdserver: re-configuration failed due to not enough started members'
      ignores: 'etcdserver: member not found'
  check: talosctl etcd members
  advice:
    do: start the listed members that are not running; upgrade a single-member cluster in place
    why: etcd rejects a change that would lose quorum
    never: do not wipe a node that holds the only copy
    destructive: remove the members whose machines no longer exist
    confirmed-by: operator
  injection:
    symptoms: inject-log too-few-started master-1
    log:
      by: kernel
      source: "etcd-io/etcd 3.6.4, api/v3rpc/rpctypes/error.go; siderolabs/talos 1.12.0, v1alpha1_server.go, v1alpha1_controller.go, internal/pkg/etcd/etcd.go; go-retry 0.3.3 [S]"
      lines: |
        [talos] upgrade failed: error running phase 4 in upgrade sequence: task 1/1: failed, failed to leave cluster: 1 error(s) occurred:
            failed to remove member 5218892699632570834: etcdserver: re-configuration failed due to not enough started members

second-cluster:
  title: '{component} is split into two clusters with different ids'
  kind: membership
  role: cause
  severity: critical
  persistent: true
  leads-to: [peer-lost, membership, election, no-leader, lease, unhealthy]
  check: talosctl etcd members
  advice:
    do: compare the member lists of all control plane nodes to find the cluster that has the data
    why: a second bootstrap or a restore creates a new cluster id
    never: do not bootstrap again
    destructive: wipe EPHEMERAL on the nodes of the other cluster and let them rejoin
    confirmed-by: operator
  injection:
    effect: member bootstrap master-2

learner-stuck:
  title: '{component} is stuck as an etcd learner'
  role: cause
  severity: major
  persistent: true
  leads-to: [membership, unhealthy]
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
  check: talosctl etcd members
  advice:
    do: find out why {component} has not caught up, and promote it before adding another member
    why: etcd allows one learner at a time, and a learner has no vote
    never: do not bootstrap {component}
    destructive: if it cannot catch up, remove it and let it join again
    confirmed-by: etcd-member-down
  scenario: 'remove: etcd, machine: master-2'
  injection:
    effect: member learner master-2

diskless:
  title: '{component} restarted with an empty disk'
  role: intermediate
  severity: major
  persistent: true
  leads-to: [peer-lost, membership, sealed, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} etcd status
  advice:
    do: check that the other members have quorum, and whether the old member {component} is still listed
    why: it has no data, and its old member still counts towards quorum
    never: do not bootstrap it
    destructive: remove the old member {component} from etcd and Vault first, then let it rejoin
    confirmed-by: etcd-member-down
  scenario: 'lose-disk: master-2'
  injection:
    effect: member wipe master-2

members-ended:
  title: '{component} exited on all its nodes'
  kind: crash
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [crash, peer-lost, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} logs etcd
  advice:
    do: read the last log lines of one member, and revert the latest change made to all of them
    why: members that exit together share a setting, certificate or release
    never: 'do not restore a snapshot or wipe a member: the data is still there'
  scenario: 'fail: etcd'
  injection:
    effect: kill etcd

etcd-mute:
  title: requests to {component} fail or time out
  kind: no-leader
  role: symptom
  severity: critical
  during-boot: true
  leads-to: [election, no-leader, lease, unhealthy, timeout]
  signatures:
    - not-program: [etcd, omni]  # Omni stores its state in an etcd of its own
      error: 'etcdserver: (?:request timed out|unhealthy cluster|no leader)'
      component: etcd
      min-count: 2
      matches: 'E0502 03:04:05.000000 7 status.go:71] apiserver received an error: etcdserver: request timed out'
      ignores: 'E0502 03:04:05.000000 7 status.go:71] apiserver received an error: etcdserver: leader changed'
  check: talosctl etcd status
  advice:
    do: check how many members respond, how fast, and whether they agree on the leader
    why: writes need a leader and a responsive majority
    never: do not remove members while too few respond
  injection:
    symptoms: inject-log etcd-mute master-1
    log:
      by: kube-apiserver
      source: "kubernetes/apiserver 0.34.1, pkg/endpoints/handlers/responsewriters/status.go; apimachinery, pkg/util/runtime/runtime.go [S]"
      times: 3
      lines: |
        E$klog status.go:71] "Unhandled Error" err="apiserver received an error that is not an metav1.Status: rpctypes.EtcdError{code:0xe, desc:\"etcdserver: request timed out\"}: etcdserver: request timed out" logger="UnhandledError"

revision-back:
  title: '{component} serves older resource versions than its clients have seen'
  kind: client-fault
  role: intermediate
  severity: major
  leads-to: [unhealthy, timeout]
  signatures:
    - error: 'Too large resource version: \d+, current: \d+'
      component: kubernetes-api
      matches: 'E0502 03:04:05.000000 7 reflector.go:205] failed to list *v1.Pod: Timeout: Too large resource version: 9102, current: 71'
      ignores: 'too old resource version: 71 (9102)'
  check: kubectl get --raw '/readyz?verbose'
  advice:
    do: if etcd was restored, restart the API servers, then controllers and kubelets; otherwise find the lagging API server
    why: clients wait for a version that arrives much later or never
    never: do not restore again without etcdutl's --bump-revision
  injection:
    symptoms: inject-log revision-back master-1
    log:
      by: kubelet
      source: "kubernetes/apiserver 0.34.1, pkg/storage/errors.go; client-go, tools/cache/reflector.go [S]"
      times: 3
      lines: |
        E$klog reflector.go:205] "Failed to watch" err="failed to list *v1.Pod: Timeout: Too large resource version: 910244, current: 7120" logger="UnhandledError" reflector="pkg/kubelet/config/apiserver.go:66" type="*v1.Pod"

peer-lost:
  title: '{component} is unreachable from its etcd peers'
  role: symptom
  severity: major
  persistent: true
  during-boot: true
  leads-to: [election, no-leader, lease, unhealthy]
  check: talosctl -n {address} services
  advice:
    do: check whether {component} is powered off, its etcd has exited, or the network path is broken
    why: its peers only report that they cannot reach it
    never: do not restart another member in the meantime
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: kill etcd --machine master-2

etcd-request-too-large:
  title: '{component} rejects an oversized request'
  kind: limit
  role: cause
  severity: minor
  leads-to: [pending]
  source: etcd, api/v3rpc/rpctypes/error.go
  signatures:
    - not-program: [omni]
      error: 'etcdserver: request is too large'
      component: etcd
      matches: 'failed to update ConfigMap: etcdserver: request is too large'
      ignores: 'etcdserver: too many requests'
  check: kubectl get --raw /readyz/etcd
  advice:
    do: find the object named in the error, and shrink or split it
    why: etcd limits a request to 1.5 MiB by default
    never: 'do not raise max-request-bytes far: large values slow every write'
  injection:
    symptoms: inject-log etcd-request-too-large master-1
    log:
      by: kube-apiserver
      source: "etcd-io/etcd 3.6.15 [S]"
      lines: |
        E$klog status.go:71] "Unhandled Error" err="etcdserver: request is too large"

etcd-version:
  title: the etcd version on {component} is incompatible with its cluster or data
  kind: crash
  role: cause
  severity: critical
  state: down
  persistent: true
  leads-to: [crash, peer-lost, unhealthy, no-leader, election, lease, refused]
  source: etcd, server/etcdserver/api/membership
  signatures:
    - error: cluster cannot be downgraded|invalid downgrade; server version|incompatible with current running cluster
      matches: invalid downgrade; server version is lower than determined cluster version
      ignores: updated cluster version from 3.5 to 3.6
    - error: 'cannot downgrade storage, WAL contains newer entries'
      matches: 'cannot downgrade storage, WAL contains newer entries'
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
    - error: 'ready to serve client requests'
      matches: 'ready to serve client requests'
  check: talosctl etcd status
  advice:
    do: compare the etcd version on {component} with that of the other members, and change one minor version at a time
    why: etcd refuses to start on data from a newer minor version
    never: do not delete its data directory
    destructive: roll {component} back to the etcd version that last ran on its data
    confirmed-by: etcd-member-down
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: kill etcd --machine master-2
    symptoms: inject-log etcd-version master-2
    log:
      by: etcd
      source: "etcd-io/etcd 3.6.15 [S]"
      lines: |
        {"level":"fatal","ts":"$iso","caller":"etcdmain/etcd.go:183","msg":"invalid downgrade; server version is lower than determined cluster version"}

etcd-stale-member:
  title: '{component} cannot join etcd because its peer URL is already registered'
  kind: membership
  role: cause
  severity: major
  leads-to: [pending, crash, unhealthy, peer-lost, refused]
  source: etcd, api/v3rpc/rpctypes/error.go
  signatures:
    - error: 'etcdserver: Peer URLs already exists'
      matches: 'error adding member: etcdserver: Peer URLs already exists'
      ignores: added member with peer URLs [https://192.0.2.7:2380]
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
  check: talosctl etcd members
  advice:
    do: check whether the listed member with this URL is still running
    why: a reinstalled node keeps its address, and etcd rejects duplicate peer URLs
    never: do not bootstrap it
    destructive: if it is not, remove it
    confirmed-by: etcd-member-down
  injection:
    effect: kill etcd --machine master-2
    symptoms: inject-log etcd-stale-member master-2
    log:
      by: kernel
      source: "etcd-io/etcd 3.6.15 [S]"
      lines: |
        [talos] retrying error: error adding member: etcdserver: Peer URLs already exists

etcd-data-directory:
  title: etcd on {component} cannot open its data directory
  kind: config
  role: cause
  severity: critical
  leads-to: [crash, unhealthy, peer-lost, refused, lease, no-leader]
  source: etcd, server/etcdserver/bootstrap.go
  signatures:
    - error: cannot access (?:data|member) directory|db file is flocked by another process
      unless: no space left|input/output error
      matches: 'cannot access data directory: open /var/lib/etcd/.touch: permission denied'
      ignores: 'cannot access data directory: open /var/lib/etcd/.touch: no space left on device'
    - unless: 'no space left|input/output error'
      error: 'cannot write to (?:WAL|member) directory|failed to (?:list data directory|open WAL|create WAL).*(?:permission denied|already locked)|member/snap/db: permission denied|invalid datadir; both member and proxy'
      matches: 'cannot write to WAL directory: open /var/lib/etcd/member/wal/.touch: permission denied'
  recovery:
    - error: 'service\[etcd\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
    - error: 'ready to serve client requests'
      matches: 'ready to serve client requests'
  check: talosctl -n {address} logs etcd
  advice:
    do: check the directory's owner and mount, and that no second etcd process uses it
    why: etcd needs exclusive write access to its data
    never: do not delete the directory
  injection:
    effect: kill etcd --machine master-2
    symptoms: inject-log etcd-data-directory master-2
    log:
      by: etcd
      source: "etcd-io/etcd 3.6.15 [S]"
      lines: |
        {"level":"fatal","ts":"$iso","caller":"etcdmain/etcd.go:183","msg":"discovery failed","error":"cannot access data directory: open /var/lib/etcd/.touch: permission denied"}

etcd-config:
  title: 'etcd on {component} rejects its configuration'
  kind: config
  role: cause
  severity: critical
  leads-to: [crash, unhealthy, peer-lost, refused, lease, no-leader]
  source: etcd c34dc7ee, server/embed/config.go
  signatures:
    - error: 'failed to verify flags|error verifying flags|--election-timeout\[\d+ms\] (?:is too long|should be at least)|--advertise-client-urls is required|expected IP in URL for binding|multiple discovery or bootstrap flags|unknown auto-compaction-mode'
      matches: '--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[500ms]'
      ignores: 'Running: etcd --election-timeout=1000'
  recovery:
    - error: 'ready to serve client requests'
      matches: 'ready to serve client requests'
  check: talosctl -n {address} logs etcd
  advice:
    do: 'correct the flag in the quoted line; on Talos it is in cluster.etcd.extraArgs'
    why: 'etcd checks its flags before it opens its data'
    never: 'do not apply the same change to the other members'
  injection:
    symptoms: inject-log etcd-config master-2
    log:
      by: etcd
      source: "etcd c34dc7ee, server/embed/config.go [S]"
      lines: |
        {"level":"fatal","ts":"$iso","caller":"etcdmain/etcd.go:183","msg":"failed to verify flags","error":"expected IP in URL for binding (https://etcd:2380)"}

etcd-join-unreachable:
  title: 'etcd on {component} cannot reach a member to join'
  kind: peer-lost
  role: intermediate
  severity: critical
  leads-to: [crash, unhealthy, refused]
  source: etcd c34dc7ee, server/etcdserver/bootstrap.go
  signatures:
    - error: 'cannot fetch cluster info from peer urls'
      matches: 'cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs'
      ignores: 'fetched cluster info from peer'
  recovery:
    - error: 'ready to serve client requests'
      matches: 'ready to serve client requests'
  check: talosctl -n {address} logs etcd
  advice:
    do: 'check that the existing members run, and that port 2380 of their peer URLs is reachable from {component}'
    why: 'a new member gets the member list from a peer'
    never: 'do not bootstrap it: that starts a second cluster'
  injection:
    symptoms: inject-log etcd-join-unreachable master-2
    log:
      by: etcd
      source: "etcd c34dc7ee, server/etcdserver/bootstrap.go [S]"
      lines: |
        {"level":"fatal","ts":"$iso","caller":"etcdmain/etcd.go:183","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"}
