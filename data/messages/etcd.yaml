# etcd 3.3 to 3.6 and etcd-io/raft (raft.go, node.go).
# Rows: [kind, level, pattern...]. The first match wins.

server:
  - [election, notice, '%{MEMBER} became leader at term (?P<term>\d+)']
  - [leader-known, '', '%{MEMBER} elected leader (?P<leader>[0-9a-f]+) at term (?P<term>\d+)']
  - [leader-known, '',
     '%{MEMBER} changed leader from (?P<old>[0-9a-f]+) to (?P<leader>[0-9a-f]+) at term (?P<term>\d+)']
  - [leader-lost, warning, '%{MEMBER} lost leader (?P<old>[0-9a-f]+) at term (?P<term>\d+)']
  - [campaign, '', '%{MEMBER} became (?:pre-)?candidate at term (?P<term>\d+)']
  - [campaign, '', '%{MEMBER} is starting a new election at term (?P<term>\d+)']
  - [follower, '', '%{MEMBER} became follower at term (?P<term>\d+)']
  - [no-quorum, error, '%{MEMBER} stepped down to follower since quorum is not active']
  - [no-leader, warning, '%{MEMBER} no leader at term (?P<term>\d+); dropping']
  - [leader-transfer, notice, '%{MEMBER} \[term (?P<term>\d+)\] starts to transfer leadership to (?P<leader>[0-9a-f]+)']
  - [membership, notice,
     '%{MEMBER} switched to configuration voters=\((?P<voters>[\d ]*)\)(?: learners=\((?P<learners>[\d ]*)\))?']
  - [membership, error, '(?P<expelled>permanently) removed from the cluster']
  - [membership, error, '(?P<expelled>data-dir) used by this member must be removed']
  - [membership, '', 'added member (?P<whom>[0-9a-f]+) \[(?P<urls>[^\]]*)\] to cluster \S+ from store']
  - [membership, '', 'recovered/added member from store']
  - [membership, notice, 'added member (?P<whom>[0-9a-f]+) \[(?P<urls>[^\]]*)\] to cluster',
     '|(?:removed|promote) member (?P<whom_>[0-9a-f]+) (?:from|in) cluster']
  - [membership, notice, '^(?:added|removed|promote|updated) member']
  - [membership, '', 'Detected member only in v3store']
  - [membership, warning, 'Removing zombie member']
  - [membership, warning, 'stream from peer (?P<whom>[0-9a-f]+) since it was removed']
  - [membership, warning, '^rejected .* (?:because it was removed|from removed member)']
  - [membership, error, 'cluster ID mismatch(?:: (?:peer|remote)\[(?P<peer>[0-9a-f]+)\]=(?P<theirs>[0-9a-f]+)',
     ', local=(?P<ours>[0-9a-f]+)',
     '| \(?got (?P<theirs_>[0-9a-f]+) want (?P<ours_>[0-9a-f]+))?|streaming request; ID mismatch']
  - [membership, critical, '(?P<refused>has already been bootstrapped|member count is unequal',
     '|unmatched member while checking PeerURLs|could(?:n''t| not) find local name',
     '|does not include the local member)']
  - [learner-stuck, error, 'rejecting promote learner|learner is not ready|which is in sync with leader']
  - [learner-stuck, error, '(?P<blocked>too many) learner members']
  - [nospace, critical, 'alarm NOSPACE raised(?: by peer (?P<whom>[0-9a-f]+))?']
  - [corrupt, critical, 'alarm CORRUPT raised(?: by peer (?P<whom>[0-9a-f]+))?']
  - [healthy, notice, 'alarm (?:\w+ )?disarmed']
  - [nospace, critical, '(?P<device>no space left) on device']
  - [nospace, critical, 'database space exceeded|no space\b|exceeded backend quota']
  - [nospace, critical, 'due to an alarm .{0,40}NOSPACE']
  - [corrupt, critical, 'due to an alarm .{0,40}CORRUPT']
  - [corrupt, critical, 'found data inconsistency|found hash mismatch|found different hash values|''s hash \d+ != ',
     '|compaction hash mismatch|[Dd]ata corruption']
  - [corrupt, critical, 'tocommit\((?P<counted>\d+)\) is out of range \[lastIndex\((?P<last>\d+)\)\]',
     '|state\.commit (?P<counted_>\d+) is out of range \[\d+, (?P<last_>\d+)\]']
  # etcdserver/storage.go: normal after a crash
  - [state, notice, '^(?P<cut>repaired) WAL']
  - [corrupt, critical, 'wal[a-z]*: crc (?P<damage>mismatch)']
  - [corrupt, critical, 'snap file is (?P<damage>corrupt)']
  - [corrupt, critical, 'failed to find (?P<damage>database snapshot)']
  # etcdserver/bootstrap.go and storage/backend.go: the database is older than the last Raft snapshot, or missing
  - [corrupt, critical, '(?P<damage>snapshot file doesn.t exist|does not match with snapshot|backend is missing)']
  - [corrupt, critical, '(?P<damage>WAL, cannot be repaired|snap: crc mismatch|do not increase continuously)']
  - [corrupt, critical, 'failed to get all (?P<damage>reachable pages)|invalid (?P<damage_>freelist)']
  - [corrupt, critical, 'range (?P<damage>cannot find rev|failed to find revision)|(?P<damage_>page \d+ already freed)',
     '|(?P<damage__>[Pp]age expected to be: \d+)|(?P<damage___>invalid database)']
  - [corrupt, critical, '(?P<damage>wal: (?:max entry size limit exceeded|file not found',
     '|slice bounds out of range|snapshot (?:not found|mismatch)|conflicting))',
     '|(?P<damage_>snap: no available snapshot)']
  - [slow-disk, warning, 'slow fdatasync|sync duration of (?P<took>\S+),']
  - [slow-disk, warning, 'failed to send out heartbeat on time(?: \(exceeded the \S+ timeout for (?P<late>[^,)]+))?']
  - [slow-disk, warning, 'server is likely overloaded']
  # Logged only for slow requests (v3rpc/interceptor.go)
  - [slow, warning, '^request stats$']
  - [slow, warning, 'took too long(?: \((?P<took>[^)]+)\))?|timed out waiting for read index']
  - [clock, warning, 'clock difference against peer (?P<peer>[0-9a-f]+) is too high \[(?P<off>\S+) >']
  - [clock, warning, 'prober found high clock drift']
  - [certificate, error, '%{VALIDITY}']
  - [certificate, error, '%{MISNAMED}']
  - [certificate, error, '%{UNTRUSTED}']
  - [certificate, error, '(?P<remote>remote error: )?tls: (?:bad|expired) certificate']
  - [certificate, error, 'x509: (?P<reason>[^\n\"]{1,200})']
  - [probe, info,
     'rejected connection(?: from \"(?P<by>[^\"]{1,60}?)(?::\d+)?\")?.{0,40}\b(?:EOF|connection reset by peer)']
  - [refused, warning, 'rejected connection']
  - [peer-lost, warning, 'lost (?:the )?TCP streaming connection with (?:remote )?peer(?: (?P<peer>[0-9a-f]+))?']
  - [peer-lost, warning, 'peer (?:(?P<peer>[0-9a-f]+) )?became inactive']
  - [peer-lost, warning, 'health check for peer (?P<peer>[0-9a-f]+) could not|unhealthy status']
  - [peer-lost, warning, 'failed to read (?P<peer>[0-9a-f]+) on stream']
  - [peer-back, '', 'peer (?:(?P<peer>[0-9a-f]+) )?became active']
  - [peer-back, '', 'established (?:a )?TCP streaming connection with (?:remote )?peer(?: (?P<peer>[0-9a-f]+))?']
  - [overload, warning, 'dropped internal Raft message']
  - [snapshot, '', '(?:applied|sent|saved|received) (?:and saved )?(?:a )?(?:database )?snapshot']
  - [started, '', '^starting etcd server|^starting member']
  - [stopped, notice, '^stopped etcd server|skipped leadership transfer']
