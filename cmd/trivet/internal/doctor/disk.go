package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"trivet/internal/fsspace"
	"trivet/internal/sizing"
)

const (
	// Syncs stops measuring after syncs calls or after syncTime, whichever comes first.
	syncs    = 200
	syncTime = 400 * time.Millisecond
	syncSize = 4 << 10
	// slowSync is the highest acceptable p99 latency of fsync. A median below fastSync suggests that fsync is
	// ignored.
	slowSync, fastSync = 10 * time.Millisecond, 20 * time.Microsecond
)

// Syncs measures the latency of a 4 KiB write and fsync in dir.
func Syncs(dir string) Finding {
	const what = "disk sync"
	measured := dirOrParent(dir)
	file, err := os.CreateTemp(measured, ".doctor-*")
	if err != nil {
		remedy := "pass the member's --data directory; its parent must exist"
		if errors.Is(err, fs.ErrPermission) {
			remedy = "run this command as the member's user, or make that user the directory's owner"
		} else if errors.Is(err, syscall.EROFS) {
			remedy = "mount the file system read-write, or choose another directory"
		}
		return Finding{what, Problem, err.Error(), remedy}
	}
	defer file.Close()
	os.Remove(file.Name()) // unlink now, so that an interrupted check leaves no file
	block := make([]byte, syncSize)
	var took []time.Duration
	for began := time.Now(); len(took) < syncs && time.Since(began) < syncTime; {
		start := time.Now()
		if _, err = file.Write(block); err == nil {
			err = file.Sync()
		}
		if err != nil {
			return Finding{what, Problem, err.Error(), "free disk space or replace the disk"}
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	finding := judgeSyncs(what, took[len(took)/2], took[len(took)*99/100], len(took))
	if measured != dir { // dir may be mistyped or not mounted
		finding.Found += fmt.Sprintf("; measured in %s, since %s does not exist", measured, dir)
	}
	return finding
}

// dirOrParent returns dir, or its parent if dir does not exist.
func dirOrParent(dir string) string {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return filepath.Dir(filepath.Clean(dir))
	}
	return dir
}

func judgeSyncs(what string, half, most time.Duration, n int) Finding {
	found := fmt.Sprintf("p50 %v, p99 %v of %d writes of 4 KiB", roundLatency(half), roundLatency(most), n)
	if half < fastSync {
		return judged(what, found+", faster than any disk", true, "use storage that honors fsync: acknowledged writes could be lost in a power failure")
	}
	return judged(what, found+fmt.Sprintf(" (at most %v)", slowSync), most > slowSync, "use a faster disk or a dedicated one: every write waits for fsync")
}

// roundLatency rounds a latency for display.
func roundLatency(d time.Duration) time.Duration {
	if d < time.Millisecond {
		return d.Round(time.Microsecond)
	}
	return d.Round(10 * time.Microsecond)
}

// Space compares free disk space with what the live data needs. snapshotBytes is the member's
// explicit setting, or 0.
func Space(dir string, live uint64, snapshotBytes int64) []Finding {
	s, err := fsspace.Of(dirOrParent(dir))
	if err != nil {
		return nil // Syncs reports an inaccessible directory
	}
	used := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				used += info.Size()
			}
		}
		return nil // skip unreadable entries
	})
	needed := int64(sizing.DiskFor(live)) + snapshotBytes - used
	free := int64(s.FreeBytes)
	findings := []Finding{judged("disk space", fmt.Sprintf("%s free; log and snapshots may need %s more", bytes(free), bytes(max(needed, 0))),
		free < needed, "free space or use a larger disk: writes are refused as it fills up")}
	if s.Inodes > 0 {
		findings = append(findings, judged("inodes", fmt.Sprintf("%d free (at least 1000)", s.FreeInodes), s.FreeInodes < 1000, "delete small files on that file system"))
	}
	return findings
}

func bytes(n int64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d bytes", n)
}
