package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// An archive is a directory with these objects:
//
//	full/INDEX-REVISION-TIME.snapshot
//	log/LAST-FIRST-TIME-SUM.zst
//	checks/INDEX-REVISION-TIME-BASE.verified, or .failed
//	anchors/INDEX-TIME                    empty; see anchor
//	idle/INDEX-TIME                       empty; see idleMark
//	corrupt/log/LAST-FIRST-TIME-SUM.zst   empty; marks that segment as corrupt
//
// Numbers have 16 digits, enough for 2^53, so names sort in log order. A segment's name starts with its last entry, so a
// listing can skip everything before an index. The names alone determine what can be restored.
//
// A cluster's first archive is named CLUSTER-SEED, and later ones CLUSTER-SEED.N-CAUSE. The seed distinguishes clusters
// that were bootstrapped with the same ID.
const (
	fullDir    = "full/"
	logDir     = "log/"
	checkDir   = "checks/"
	anchorDir  = "anchors/"
	idleDir    = "idle/"
	corruptDir = "corrupt/"

	timeForm = "20060102T150405.000Z"
	// maxNumber is the largest number that fits in a name.
	maxNumber = 1e16 - 1
)

// Full is a snapshot of the whole state.
type Full struct {
	// Index is the last log entry that it includes, and Revision the revision of its state.
	Index, Revision uint64
	// At is when it was taken, by the archiver's clock.
	At time.Time
	// Encrypted is true if reading it requires an age identity.
	Encrypted bool
	// Bytes is the size of the object. It is not part of the name.
	Bytes int64
}

// Log is a log segment.
type Log struct {
	// First and Last are the indexes of its first and last entries.
	First, Last uint64
	// At is the latest append time of its entries, by the leader's clock. If no entry has a time, At is when
	// the archiver created the segment.
	At time.Time
	// Sum is a prefix of the object's SHA-256.
	Sum       string
	Encrypted bool
}

// Check is the recorded result of verifying a snapshot.
type Check struct {
	// Index, Revision and At identify the snapshot.
	Index, Revision uint64
	At              time.Time
	// Base is the index of the earlier snapshot from which the log was replayed or found to be unusable. It
	// equals Index if the check concerns only the snapshot.
	Base uint64
	// Failed is true if the snapshot (Base == Index) or the log before it (Base < Index) is unusable.
	Failed bool
}

// anchor identifies an entry of the archive's history that may not be in any segment, such as the last entry of a
// snapshot. See history.go.
type anchor struct {
	index uint64
	at    time.Time // when the leader appended the entry
}

// generation is the parsed name of an archive.
type generation struct {
	cluster string // CLUSTER-SEED
	number  uint64 // counts the cluster's archives from 1
	cause   string // causeGap or causeRollback; empty for the first generation
}

// Causes of a new generation.
const (
	causeGap      = "gap"      // the cluster's log could not be compared with the previous archive
	causeRollback = "rollback" // the cluster's log differed from the previous archive
)

// name returns the name of a generation after the first.
func (g generation) name() string { return fmt.Sprintf("%s.%d-%s", g.cluster, g.number, g.cause) }

func (n anchor) name() string {
	return fmt.Sprintf("%s%016d-%s", anchorDir, n.index, n.at.UTC().Format(timeForm))
}

// check returns a successful check of the snapshot alone.
func (f Full) check() Check {
	return Check{Index: f.Index, Revision: f.Revision, At: f.At, Base: f.Index}
}

func (c Check) stem() string { return Full{Index: c.Index, Revision: c.Revision, At: c.At}.stem() }

// encryptedSuffix ends the names of encrypted objects.
const encryptedSuffix = ".age"

func (f Full) stem() string {
	return fmt.Sprintf("%016d-%016d-%s", f.Index, f.Revision, f.At.UTC().Format(timeForm))
}

func (f Full) name() string {
	return fullDir + f.stem() + ".snapshot" + suffixOf(f.Encrypted)
}

func (l Log) name() string {
	return fmt.Sprintf("%s%016d-%016d-%s-%s.zst%s", logDir, l.Last, l.First, l.At.UTC().Format(timeForm), l.Sum, suffixOf(l.Encrypted))
}

func (c Check) name() string {
	kind := "verified"
	if c.Failed {
		kind = "failed"
	}
	return fmt.Sprintf("%s%s-%016d.%s", checkDir, c.stem(), c.Base, kind)
}

// of reports whether the check concerns this snapshot.
func (c Check) of(f Full) bool {
	return c.Index == f.Index && c.Revision == f.Revision && c.At.Equal(f.At)
}

func suffixOf(encrypted bool) string {
	if encrypted {
		return encryptedSuffix
	}
	return ""
}

// sumOf returns the Sum of an object with this content.
func sumOf(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:8])
}

const (
	numberForm = `(\d{16})`
	timeOfName = `(\d{8}T\d{6}\.\d{3}Z)`
)

var (
	fullName   = regexp.MustCompile(`^full/` + numberForm + `-` + numberForm + `-` + timeOfName + `\.snapshot(\.age)?$`)
	logName    = regexp.MustCompile(`^log/` + numberForm + `-` + numberForm + `-` + timeOfName + `-([0-9a-f]{16})\.zst(\.age)?$`)
	checkName  = regexp.MustCompile(`^checks/` + numberForm + `-` + numberForm + `-` + timeOfName + `-` + numberForm + `\.(verified|failed)$`)
	anchorName = regexp.MustCompile(`^anchors/` + numberForm + `-` + timeOfName + `$`)

	clusterName    = regexp.MustCompile(`^[\w-]+-[0-9a-f]{8}$`)
	generationName = regexp.MustCompile(`^(.+)\.(\d{1,16})-(gap|rollback)$`)
)

// The parsers return false for unrelated objects, which are ignored and never removed.

func parseFull(name string) (f Full, ok bool) {
	m := fullName.FindStringSubmatch(name)
	if m == nil {
		return f, false
	}
	f.Index, f.Revision, f.Encrypted = number(m[1]), number(m[2]), m[4] != ""
	f.At, ok = parseTime(m[3])
	return f, ok
}

func parseLog(name string) (l Log, ok bool) {
	m := logName.FindStringSubmatch(name)
	if m == nil {
		return l, false
	}
	l.Last, l.First, l.Sum, l.Encrypted = number(m[1]), number(m[2]), m[4], m[5] != ""
	l.At, ok = parseTime(m[3])
	return l, ok && l.First > 0 && l.First <= l.Last
}

func parseCheck(name string) (c Check, ok bool) {
	m := checkName.FindStringSubmatch(name)
	if m == nil {
		return c, false
	}
	c.Index, c.Revision, c.Base, c.Failed = number(m[1]), number(m[2]), number(m[4]), m[5] == "failed"
	c.At, ok = parseTime(m[3])
	return c, ok
}

func parseAnchor(name string) (n anchor, ok bool) {
	m := anchorName.FindStringSubmatch(name)
	if m == nil {
		return n, false
	}
	n.index = number(m[1])
	n.at, ok = parseTime(m[2])
	return n, ok
}

// parseGeneration accepts any name, because users may rename or copy an archive.
func parseGeneration(name string) generation {
	if m := generationName.FindStringSubmatch(name); m != nil {
		return generation{m[1], number(m[2]), m[3]}
	}
	return generation{cluster: name, number: 1}
}

// number parses up to 16 digits.
func number(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}

func parseTime(text string) (time.Time, bool) {
	at, err := time.Parse(timeForm, text)
	return at, err == nil
}

// archiveName returns the name of a cluster's first archive.
func archiveName(cluster string, seed uint64) string {
	safe := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '-', r == '_':
			return r
		}
		return '_'
	}, cluster)
	return fmt.Sprintf("%s-%08x", safe, uint32(seed^seed>>32))
}
