package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"trivet/internal/backup/target"
)

// Archive is what a target has of one cluster.
type Archive struct {
	// Folder is the name of the cluster's folder: its id, and a part of its seed.
	Folder string
	target target.Target
	keys   Keys
}

// Archives returns the archives in a target, by the names of their folders. The error names the target if there are
// none.
func Archives(ctx context.Context, t target.Target, keys Keys) ([]*Archive, error) {
	folders, err := t.Folders(ctx)
	if err != nil {
		return nil, err
	}
	var found []*Archive
	for _, folder := range folders {
		a := &Archive{folder, t, keys}
		fulls, err := a.Fulls(ctx)
		if err != nil {
			return nil, err
		}
		if len(fulls) > 0 {
			found = append(found, a)
		}
	}
	if len(found) == 0 && slices.Contains(folders, strings.TrimSuffix(fullFolder, "/")) {
		return nil, fmt.Errorf("%s is the folder of one cluster: name the folder that it is in, as --to of the backup did", t)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no backups: is that what trivet backup run writes to?", t)
	}
	return found, nil
}

func (a *Archive) list(ctx context.Context, folder, after string) ([]target.Object, error) {
	if after != "" {
		after = a.Folder + "/" + after
	}
	objects, err := a.target.List(ctx, a.Folder+"/"+folder, after)
	for i := range objects {
		objects[i].Name = strings.TrimPrefix(objects[i].Name, a.Folder+"/")
	}
	return objects, err
}

// Fulls returns the snapshots, the oldest first.
func (a *Archive) Fulls(ctx context.Context) ([]Full, error) {
	objects, err := a.list(ctx, fullFolder, "")
	var fulls []Full
	for _, o := range objects {
		if f, ok := parseFull(o.Name); ok {
			f.Bytes = o.Size
			fulls = append(fulls, f)
		}
	}
	return fulls, err
}

// Logs returns the pieces of the log that have entries after an index, ordered by their last entries.
func (a *Archive) Logs(ctx context.Context, after uint64) ([]Log, error) {
	objects, err := a.list(ctx, logFolder, fmt.Sprintf("%s%016d", logFolder, after+1))
	var logs []Log
	for _, o := range objects {
		if l, ok := parseLog(o.Name); ok {
			l.Bytes = o.Size
			logs = append(logs, l)
		}
	}
	return logs, err
}

// Checks returns the outcomes of verifying snapshots.
func (a *Archive) Checks(ctx context.Context) ([]Check, error) {
	objects, err := a.list(ctx, checkFolder, "")
	var checks []Check
	for _, o := range objects {
		if c, ok := parseCheck(o.Name); ok {
			checks = append(checks, c)
		}
	}
	return checks, err
}

// cover chooses pieces of the log that together have the entries from next on, without a gap, up to upTo or as far as
// they go. It returns them in order, and the index of the last entry that they have; next-1 if there are none. Two
// archivers write pieces that overlap.
func cover(logs []Log, next, upTo uint64) (chosen []Log, through uint64) {
	sorted := slices.Clone(logs)
	slices.SortFunc(sorted, func(a, b Log) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Last, a.Last)) })
	through = next - 1
	var best Log
	for i := 0; through < upTo; {
		for ; i < len(sorted) && sorted[i].First <= through+1; i++ {
			if sorted[i].Last > best.Last {
				best = sorted[i]
			}
		}
		if best.Last <= through {
			break
		}
		chosen, through = append(chosen, best), best.Last
	}
	return chosen, through
}

// Span is a time without a gap: every state in it can be restored.
type Span struct {
	// First is the snapshot that it begins with.
	First Full
	// Fulls has all snapshots in it.
	Fulls []Full
	// Through is the last log entry in it, Until the time of that.
	Through uint64
	Until   time.Time
}

// Spans returns what can be restored, the oldest first.
func Spans(fulls []Full, logs []Log) []Span {
	var spans []Span
	for _, f := range fulls {
		if n := len(spans); n > 0 && f.Index <= spans[n-1].Through {
			s := &spans[n-1]
			s.Fulls = append(s.Fulls, f)
			if f.Index == s.Through && f.At.After(s.Until) {
				s.Until = f.At // nothing was written in between
			}
			continue
		}
		s := Span{First: f, Fulls: []Full{f}, Through: f.Index, Until: f.At}
		chosen, through := cover(logs, f.Index+1, ^uint64(0))
		if len(chosen) > 0 {
			s.Through = through
			if last := chosen[len(chosen)-1]; last.At.After(s.Until) {
				s.Until = last.At
			}
		}
		spans = append(spans, s)
	}
	return spans
}

// open opens an object for reading, decrypted.
func (a *Archive) open(ctx context.Context, name string, encrypted bool) (io.ReadCloser, error) {
	r, err := a.target.Open(ctx, a.Folder+"/"+name)
	if err != nil || !encrypted {
		return r, err
	}
	plain, err := a.keys.decrypt(r)
	if err != nil {
		r.Close()
		return nil, fmt.Errorf("%s: %w", a.where(name), err)
	}
	return struct {
		io.Reader
		io.Closer
	}{plain, r}, nil
}

// where names an object for users.
func (a *Archive) where(name string) string {
	return strings.TrimSuffix(a.target.String(), "/") + "/" + a.Folder + "/" + name
}

// create stores an object. One that is there already has the same content, from another archiver or from an attempt
// whose answer was lost.
func (a *Archive) create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	err := a.target.Create(ctx, a.Folder+"/"+name, r, size)
	if errors.Is(err, target.ErrExists) {
		return nil
	}
	return err
}

// checkEncryption refuses to go on without encryption after an encrypted snapshot. fulls are the archive's.
func (a *Archive) checkEncryption(fulls []Full) error {
	if len(fulls) > 0 && fulls[len(fulls)-1].Encrypted && !a.keys.encrypts() {
		return fmt.Errorf("%s is encrypted, and --age-recipient is missing: give it, or give --to another place for a backup without encryption", a.where(""))
	}
	return nil
}

// Where names a snapshot for users.
func (a *Archive) Where(f Full) string { return a.where(f.name()) }

// Contents is what an archive has.
type Contents struct {
	Spans  []Span
	Checks []Check
	// EndsInGap says that the log goes on behind a gap after the last span, and has no snapshot there.
	EndsInGap bool
}

// Contents lists everything.
func (a *Archive) Contents(ctx context.Context) (c Contents, err error) {
	fulls, err := a.Fulls(ctx)
	if err != nil || len(fulls) == 0 {
		return c, err
	}
	logs, err := a.Logs(ctx, fulls[0].Index)
	if err != nil {
		return c, err
	}
	c.Spans = Spans(fulls, logs)
	through := c.Spans[len(c.Spans)-1].Through
	c.EndsInGap = slices.ContainsFunc(logs, func(l Log) bool { return l.Last > through })
	c.Checks, err = a.Checks(ctx)
	return c, err
}

// Verified says how a snapshot is verified: by replay, by read, or no; failed if the last attempt found that it, or the
// log before it, is not good.
func (c Contents) Verified(f Full) string {
	how := "no"
	for _, check := range c.Checks {
		switch {
		case !check.of(f):
		case check.Failed:
			return "failed"
		case check.Base < check.Index:
			how = "replay"
		case how == "no":
			how = "read"
		}
	}
	return how
}
