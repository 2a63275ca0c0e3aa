package raftnode

import (
	"log/slog"

	"trivet/raftnode/internal/recovery"
	"trivet/store"
)

type (
	// Recovery describes the effect of Recover on a data directory.
	Recovery = recovery.Result
	// RecoverOptions control how a stopped member's log is replayed. The zero value replays all of it.
	RecoverOptions = recovery.Options
	// Discarded describes the log entries that RecoverOptions.StopBefore leaves out.
	Discarded = recovery.Discarded
)

// ErrNothingToRecover matches the errors of Recover and ReadState for a directory that has never had a cluster's data.
var ErrNothingToRecover = recovery.ErrNothingToRecover

// Recover turns a stopped member's data directory into that of a voter in a new cluster, after permanent loss
// of quorum. Uncommitted entries may become committed, and entries that only the lost members had are gone.
// When the new cluster elects its first leader, its revision and fencing tokens jump beyond any that the old
// one issued, provided that the wall clock is correct.
//
// confirm is called before anything is changed, and its error aborts the recovery. After a crash, Recover must
// be run again before the member can start.
//
// To recover several survivors, run Recover on each with the same peers. They get the same NewCluster only if
// their logs are identical; otherwise, wipe the one that is behind and join it to the other.
func Recover(dir string, peers []Peer, log *slog.Logger, confirm func(Recovery) error) (Recovery, error) {
	return RecoverWith(dir, peers, RecoverOptions{Logger: log}, confirm)
}

// RecoverWith is Recover with options. After a crash, it must be run again with the same StopBefore.
func RecoverWith(dir string, peers []Peer, o RecoverOptions, confirm func(Recovery) error) (Recovery, error) {
	if err := checkPeers(peers); err != nil {
		return Recovery{}, err
	}
	voters := make([]recovery.Member, len(peers))
	for i, p := range peers {
		voters[i] = recovery.Member{ID: p.ID, Addr: p.Addr}
	}
	return recovery.Run(dir, voters, o, confirm)
}

// ReadState returns the state that RecoverWith would keep, and describes it. The member must be stopped, and
// stays in its cluster. The result has no NewCluster or After.
func ReadState(dir string, o RecoverOptions) (*store.Store, Recovery, error) {
	return recovery.ReadState(dir, o)
}
