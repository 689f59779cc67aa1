package node

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/backup/emptytarget"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// recordBackupWait outlasts an election. The backup is committed by then, so it does not wait longer.
const recordBackupWait = 10 * time.Second

// recordGoodBackup tells the cluster of a run that was committed whole. r may be nil.
func recordGoodBackup(ctx context.Context, from BackupSource, r *backup.Report, target string, logger *slog.Logger) {
	good := r != nil && r.DamagedTotal == 0 && len(r.Incomplete) == 0
	if !good {
		return
	}
	point, err := emptytarget.MountPoint(target)
	if err != nil {
		logger.Warn("the target's mount point is unknown, so a later run cannot notice that its volume is not mounted", "err", err)
	}
	last := fsm.LastBackup{
		Time: fragment.Micros(r.Began.UnixMicro()), Target: shownTarget(target), Incarnation: r.Incarnation,
		MountPoint: point, Keep: backup.ChosenKeep(r),
	}
	ctx, cancel := context.WithTimeout(ctx, recordBackupWait)
	defer cancel()
	err = from.RecordBackup(ctx, &adminv1.RecordBackupRequest{ClusterId: r.Cluster, Backup: backupProto(last)})
	if err != nil {
		logger.Warn("the backup is committed, but the cluster could not record that, so its status and metrics do not show it", "err", err)
	}
}

// shownTarget returns a URL without its secrets, cut to the length that the metadata take.
func shownTarget(url string) string {
	url = blobstore.Redact(url)
	return strings.ToValidUTF8(url[:min(len(url), fsm.BackupTargetBytesMax)], "")
}

// RecordBackup implements the call of the same name in wpd.admin.v1.BackupService. It is used by Backup,
// wpd key backup and wpd backup forget.
func (n *Node) RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error {
	if err := n.writable(); err != nil {
		return err
	}
	if mine := n.member.ClusterID().String(); r.GetClusterId() != mine {
		return fmt.Errorf("%w: the backup is of cluster %.64q, and this is cluster %s", api.ErrInvalid, r.GetClusterId(), mine)
	}
	b := r.GetBackup()
	if r.GetForgetTarget() {
		_, err := n.member.Propose(ctx, fsm.NewForgetBackupTarget(shownTarget(b.GetTarget())))
		return refusal("forget the backup's target", err)
	}
	last := emptytarget.LastBackupOf(b)
	last.Target = knownSpelling(n.member, shownTarget(last.Target))
	now := fragment.Micros(time.Now().UnixMicro())
	n.member.View(func(s *fsm.State) {
		if s.Proposable(fsm.NewRecordBackup(last, now)) != nil { // a lower feature level still takes the rest
			last.MountPoint = ""
			last.Keep = 0
		}
	})
	record := fsm.NewRecordBackup
	if r.GetOfKeys() {
		record = fsm.NewRecordKeyCopy
	} else if err := makeRoomForTarget(ctx, n.member, last); err != nil {
		return refusal("record the backup", err)
	}
	_, err := n.member.Propose(ctx, record(last, now))
	if errs.Has[*fsm.InvalidError](err) || errs.Has[*fsm.StaleError](err) {
		return fmt.Errorf("%w: record the backup: %v", api.ErrInvalid, err)
	}
	return refusal("record the backup", err)
}

// makeRoomForTarget forgets the target that a new one displaces. The metadata themselves would forget the oldest.
func makeRoomForTarget(ctx context.Context, m *cluster.Member, next fsm.LastBackup) error {
	var all []fsm.LastBackup
	m.View(func(s *fsm.State) { all = fsm.BackupTargets(s) })
	target, displaces := emptytarget.Displaced(all, next)
	if !displaces {
		return nil
	}
	_, err := m.Propose(ctx, fsm.NewForgetBackupTarget(target))
	return err
}

// knownSpelling returns the name under which the cluster has a target already, or else the given one.
func knownSpelling(m *cluster.Member, target string) string {
	for _, b := range recordedTargets(m, fsm.BackupTargets) {
		if bucketurl.Parse(b.GetTarget()) == bucketurl.Parse(target) {
			return b.GetTarget()
		}
	}
	return target
}

func (n *Node) lastBackup() (last *adminv1.LastBackup) {
	n.member.View(func(s *fsm.State) { last = backupProto(s.LastBackup()) })
	return last
}

func backupProto(b fsm.LastBackup) *adminv1.LastBackup {
	return &adminv1.LastBackup{
		TimeMicros: int64(b.Time), Target: b.Target, Incarnation: b.Incarnation,
		MountPoint: b.MountPoint, KeepMicros: b.Keep.Microseconds(),
	}
}

func recordedTargets(m *cluster.Member, of func(*fsm.State) []fsm.LastBackup) (all []*adminv1.LastBackup) {
	m.View(func(s *fsm.State) {
		for _, b := range of(s) {
			all = append(all, backupProto(b))
		}
	})
	return all
}

var backupTargetDesc = prometheus.NewDesc("wpd_cluster_backup_target_timestamp_seconds",
	"The moment of the last backup to a target without damage or missing entries, in seconds since 1970. "+
		"The target is its URL without secrets. There are at most 16, and wpd backup forget removes one.",
	[]string{"target"}, nil)

// backupCollector exports one series for each target.
type backupCollector struct{ member *cluster.Member }

// Describe implements prometheus.Collector.
func (backupCollector) Describe(descs chan<- *prometheus.Desc) { descs <- backupTargetDesc }

// Collect implements prometheus.Collector.
func (c backupCollector) Collect(metrics chan<- prometheus.Metric) {
	for _, b := range recordedTargets(c.member, fsm.BackupTargets) {
		metrics <- prometheus.MustNewConstMetric(backupTargetDesc, prometheus.GaugeValue, float64(b.TimeMicros)/1e6, b.Target)
	}
}
