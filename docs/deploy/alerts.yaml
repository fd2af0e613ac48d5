# Prometheus alert rules. Scrape each cluster in a job of its own, whose name begins with "synod".
groups:
  - name: synod
    rules:
      - alert: SynodNoQuorum
        expr: max by (job, cluster_id) (synod_has_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: No node knows a leader, so writes fail. Bring back a majority of the voters.
      - alert: SynodClusterDown
        expr: max by (job) (up{job=~"synod.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node can be scraped. All are down, or still wait for their peers.
      - alert: SynodGroupsWithoutQuorum
        expr: synod_groups_without_quorum > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Groups can't serve. synodctl status names them. Bring back their nodes, or recover them.
      - alert: SynodGroupsUnderReplicated
        expr: synod_groups_under_replicated > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Groups lack replicas. synodctl status names them. Don't stop another node without synodctl can-stop.
      - alert: SynodNodeDown
        expr: up{job=~"synod.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node can't be scraped. Restart or replace it.
      - alert: SynodPeerUnreachable
        expr: synod_peer_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node can't reach a member. Its log says why.
      - alert: SynodFrequentElections
        expr: max by (job, cluster_id) (increase(synod_leader_changes_total[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes often. Check the disks, the network and election_timeout.
      - alert: SynodSlowDisk
        expr: histogram_quantile(0.99, rate(synod_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Syncs are slow. They delay every write, and can cause elections.
      - alert: SynodFollowerLags
        expr: synod_follower_lag_entries > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A follower is far behind the leader.
      - alert: SynodDiskAlmostFull
        expr: synod_disk_available_bytes / synod_disk_size_bytes < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk is almost full. A snapshot needs room next to the last one.
      - alert: SynodDiskFull
        expr: synod_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk is full. Writes are refused unless a quorum has room.
      - alert: SynodReplicaStalled
        expr: synod_stalled == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A replica can't apply its next command. The node's /readyz names the cause.
      - alert: SynodSnapshotsFail
        expr: synod_snapshots_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Snapshots fail, so logs grow until the disk is full. synodctl status names the cause.
      - alert: SynodDamagedFiles
        expr: synod_quarantined_incidents > 0
        labels: { severity: warning }
        annotations:
          summary: A node has set damaged files aside. Check its disk, then empty the directory damaged.
      - alert: SynodCertificateExpires
        expr: synod_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 14 days. Replace its files; no restart is needed.
      - alert: SynodClockSkew
        expr: abs(synod_peer_clock_skew_seconds) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Two wall clocks differ. That affects certificates and timestamps, but not consensus.
      - alert: SynodRefusals
        expr: rate(synod_refusals_total[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A node keeps refusing connections or requests. The label reason says why.
