package backup

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"trivet/client"
	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A recovered or replaced cluster has a new ID or seed. A rolled-back cluster keeps both and writes different
// entries at the same indexes, so only its log reveals the rollback.
//
// Every entry carries the wall-clock millisecond at which its leader appended it, and an entry rewritten after
// a rollback carries another. Two logs that agree on an entry therefore agree on everything before it, and
// comparing the archive's last entry is enough. Raft terms would not do, because a rolled-back cluster reuses
// them. Index and time are part of object names, so the comparison works without the decryption key; the data
// is compared too when it can be read.

// Reasons why a cluster may not extend an archive.
var (
	errOtherCluster = errors.New("the cluster was recovered or replaced")
	errDiverged     = errors.New("the cluster's log differs from the archive, so the cluster was rolled back")
	errUnproven     = errors.New("the cluster's log can no longer be compared with the end of the archive")
	errSuperseded   = errors.New("another backup process has started a newer archive")
)

// historyChanged reports whether err is one of the reasons above.
func historyChanged(err error) bool {
	return errors.Is(err, errOtherCluster) || errors.Is(err, errDiverged) || errors.Is(err, errUnproven) || errors.Is(err, errSuperseded)
}

// mark identifies a log entry, so that another copy of the log can be checked for the same entry.
type mark struct {
	index uint64
	// compare returns nil for that entry, errDiverged for a different one, and errUnproven if it cannot tell.
	compare func(logstream.Entry) error
}

// markOf returns a mark that matches only e. It does not retain e.Data.
func markOf(e logstream.Entry) mark {
	at, kind, sum := e.At, e.Kind, xxhash.Sum64(e.Data)
	return mark{e.Index, func(o logstream.Entry) error {
		if !o.At.Equal(at) || o.Kind != kind || xxhash.Sum64(o.Data) != sum {
			return errDiverged
		}
		return nil
	}}
}

// end returns a mark for the archive's last entry. Its index is 0 if the archive is empty.
func (a *Archive) end(ctx context.Context) (mark, error) {
	fulls, err := a.Fulls(ctx)
	if err != nil {
		return mark{}, err
	}
	anchors, err := a.anchors(ctx)
	if err != nil {
		return mark{}, err
	}
	f, n := last(fulls), last(anchors)
	logs, err := a.Logs(ctx, max(f.Index, n.index, 1)-1)
	switch {
	case err != nil:
		return mark{}, err
	case len(logs) > 0:
		return a.segmentMark(ctx, last(logs)), nil
	case f.Index > n.index:
		return a.snapshotMark(ctx, f), nil
	}
	return mark{n.index, func(e logstream.Entry) error {
		if !e.At.Equal(n.at) {
			return errDiverged
		}
		return nil
	}}, nil
}

// segmentMark returns a mark for the last entry of a segment.
func (a *Archive) segmentMark(ctx context.Context, l Log) mark {
	return mark{l.Last, func(e logstream.Entry) error {
		switch entries, err := a.entries(ctx, l); {
		case err == nil:
			return markOf(last(entries)).compare(e)
		case e.At.After(l.At):
			return errDiverged
		case e.At.Before(l.At):
			return errUnproven // l.At belongs to an earlier entry if the clock stepped back
		}
		return nil
	}}
}

// snapshotMark returns a mark for a snapshot without an anchor. The entry must predate the snapshot, and must have set
// the snapshot's replicated clock.
func (a *Archive) snapshotMark(ctx context.Context, f Full) mark {
	return mark{f.Index, func(e logstream.Entry) error {
		var entry trivetpb.Entry
		if e.Kind != logstream.Command || e.At.After(f.At) || inFuture(f.At) || entry.UnmarshalVT(e.Data) != nil {
			return errUnproven
		}
		var header *trivetpb.SnapshotHeader
		err := a.readSnapshot(ctx, f, func(r io.Reader) (err error) {
			header, err = store.ReadSnapshotHeader(r)
			return err
		})
		if err != nil || header.ClockMs != entry.ClockMs {
			return errUnproven
		}
		return nil
	}}
}

// clusterLog is the log of one particular cluster.
type clusterLog struct {
	source Source
	id     string
	seed   uint64
}

// entry fetches an entry that the cluster is known to have written.
func (c clusterLog) entry(ctx context.Context, index uint64) (logstream.Entry, error) {
	header, e, err := peek(ctx, c.source, index)
	switch {
	case err != nil:
		return e, historyError(err)
	case !c.isSourceOf(header):
		return e, errOtherCluster
	case e.Index != index:
		return e, errDiverged
	}
	return e, nil
}

// isSourceOf reports whether a stream comes from this cluster.
func (c clusterLog) isSourceOf(h logstream.Header) bool { return h.Cluster == c.id && h.Seed == c.seed }

// historyError interprets the failure of a request for an entry that once existed.
func historyError(err error) error {
	switch {
	case errors.Is(err, client.ErrCompacted):
		return errUnproven
	case errors.Is(err, client.ErrFutureRevision):
		return errDiverged
	}
	return err
}

// contains returns nil if the marked entry is in the cluster's log.
func (c clusterLog) contains(ctx context.Context, m mark) error {
	e, err := c.entry(ctx, m.index)
	if err != nil {
		return err
	}
	return m.compare(e)
}

// continues returns nil if everything in the archive is part of the cluster's history.
func (c clusterLog) continues(ctx context.Context, a *Archive) error {
	end, err := a.end(ctx)
	if err != nil || end.index == 0 {
		return err
	}
	return c.contains(ctx, end)
}

// generations returns the cluster's archives, oldest first.
func (a *Archiver) generations(ctx context.Context, c clusterLog) ([]*Archive, error) {
	all, err := directories(ctx, a.cfg.Target, a.cfg.Keys)
	for _, archive := range all {
		archive.Spool = a.cfg.Spool
	}
	name := archiveName(c.id, c.seed)
	return slices.DeleteFunc(all, func(a *Archive) bool { return a.generation().cluster != name }), err
}

// locate returns the archive that the cluster may write to: the cluster's newest archive if the cluster
// provably continues it, and otherwise a new one.
func (a *Archiver) locate(ctx context.Context, c clusterLog) (*Archive, error) {
	if err := a.checkEncryption(ctx); err != nil {
		return nil, err
	}
	all, err := a.generations(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return &Archive{Name: archiveName(c.id, c.seed), Spool: a.cfg.Spool, target: a.cfg.Target, keys: a.cfg.Keys}, nil
	}
	newest := last(all)
	next := newest.generation()
	next.number++
	switch err = c.continues(ctx, newest); {
	case errors.Is(err, errDiverged):
		next.cause = causeRollback
	case errors.Is(err, errUnproven):
		next.cause = causeGap
		a.update(func(r *Report) { r.Gaps++ })
	default:
		return newest, err
	}
	a.cfg.Logger.Warn("starting a new archive", "reason", err, "previous", newest.Name, "archive", next.name())
	return &Archive{Name: next.name(), Spool: a.cfg.Spool, target: a.cfg.Target, keys: a.cfg.Keys}, nil
}

// writeAnchor records that e belongs to the archive's history. An entry without a time proves nothing and is skipped.
func (a *Archive) writeAnchor(ctx context.Context, e logstream.Entry) error {
	if e.At.IsZero() {
		return nil
	}
	return a.write(ctx, anchor{e.Index, e.At}.name(), nil)
}
