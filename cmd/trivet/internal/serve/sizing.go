package serve

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"trivet/internal/memlimit"
	"trivet/internal/sizing"
	"trivet/internal/units"
	"trivet/raftnode"
	"trivet/store"
)

// sizingFlags holds the flags that limit the size of the data, the history, the log and a restore.
type sizingFlags struct {
	quota, historyBytes, snapshotBytes autoSize
	maxRestore                         autoSize
	history                            time.Duration
	historyRevisions                   uint64
	autoCompact                        bool
}

// autoSize is a flag that takes a size or "auto".
type autoSize struct {
	units.Size
	set, fixed bool
}

func (s *autoSize) Set(text string) error {
	*s = autoSize{set: true, fixed: !strings.EqualFold(strings.TrimSpace(text), "auto")}
	if !s.fixed {
		return nil
	}
	return s.Size.Set(text)
}

func (s *autoSize) String() string {
	if !s.fixed {
		return "auto"
	}
	return s.Size.String()
}

func (f *sizingFlags) add(flags *pflag.FlagSet) {
	flags.Var(&f.quota, "quota", "maximum size of live data, 0 for as much as fits; auto follows the memory and disks of a quorum, up to 8GiB; if unset, a cluster created by an earlier release keeps 8GiB; the leader's setting applies cluster-wide")
	flags.DurationVar(&f.history, "history", 5*time.Minute, "retention time for old revisions; the leader's history settings apply cluster-wide")
	flags.Uint64Var(&f.historyRevisions, "history-revisions", store.DefaultHistoryRevisions, "maximum number of old revisions")
	flags.Var(&f.historyBytes, "history-bytes", "maximum size of old revisions, up to 512MiB; auto follows the memory and disks of a quorum")
	flags.BoolVar(&f.autoCompact, "auto-compact", true, "enforce --history and --history-revisions; if false, leave compaction to the clients, within --history-bytes; with --etcd, it is false unless one of those two is set")
	flags.Var(&f.snapshotBytes, "snapshot-bytes", "log size that triggers a snapshot; auto is 256MiB, or less on a small machine; from 256MiB, it can grow to the size of the state")
}

// keepHistoryForEtcd leaves compaction to the clients, as etcd does, unless the operator has chosen otherwise. An etcd
// client resumes a watch after its last event, so a quiet watch could not reconnect once that was compacted.
func (f *sizingFlags) keepHistoryForEtcd(flags *pflag.FlagSet) {
	if flags.Lookup("etcd").Value.String() != "" && !slices.ContainsFunc([]string{"auto-compact", "history", "history-revisions"}, flags.Changed) {
		f.autoCompact = false
	}
}

// apply checks the flags and copies them to cfg.
func (f *sizingFlags) apply(cfg *raftnode.Config) error {
	switch {
	case f.snapshotBytes.fixed && f.snapshotBytes.Size < 1:
		return errors.New("--snapshot-bytes must be positive")
	case f.history <= 0:
		return errors.New("--history must be positive")
	case f.historyRevisions == 0:
		return errors.New("--history-revisions must be positive; to leave compaction to the clients, use --auto-compact=false")
	case f.historyBytes.fixed && (f.historyBytes.Size < 1 || f.historyBytes.Size > store.MaxHistoryBytes):
		return fmt.Errorf("--history-bytes: %v is not between 1B and %v", f.historyBytes.Size, units.Size(store.MaxHistoryBytes))
	}
	cfg.History, cfg.HistoryRevisions = f.history, f.historyRevisions
	if !f.autoCompact {
		cfg.History, cfg.HistoryRevisions = 100*365*24*time.Hour, math.MaxUint32
	}
	cfg.SnapshotBytes = int64(f.snapshotBytes.Size)
	cfg.Quota, cfg.Sizing = sizing.MaxQuota, &raftnode.Sizing{MemoryBytes: memlimit.Own(), MaxMemoryBytes: memlimit.Max(), HistoryBytes: uint64(f.historyBytes.Size)}
	switch {
	case f.quota.fixed:
		cfg.Quota, cfg.Sizing.Quota = uint64(f.quota.Size), raftnode.QuotaFixed
	case f.quota.set:
		cfg.Sizing.Quota = raftnode.QuotaAutomatic
	}
	return nil
}

// warn logs a fixed quota that is probably a mistake.
func (f *sizingFlags) warn(log *slog.Logger) {
	if quota := uint64(f.quota.Size); quota > 0 && quota < 4<<10 {
		log.Warn("--quota leaves room for almost no data; is its unit missing?", "quota_bytes", quota)
	}
}

// bufferBytes returns the limit in bytes of each budget for requests or responses in flight.
func (f *sizingFlags) bufferBytes() int64 { return int64(sizing.Scale(256<<20, memlimit.Own())) }

// concurrencyLimit returns a limit on connections, requests or streams: full, or less on a machine with little
// memory.
func (f *sizingFlags) concurrencyLimit(full int) int {
	return int(sizing.Least(uint64(full), sizing.Connections(memlimit.Own())))
}
