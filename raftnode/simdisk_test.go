package raftnode

import (
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/memdisk"
)

// simDisk is a member's in-memory data directory, which survives its crashes.
type simDisk struct {
	*memdisk.Disk
	boot bool // set once a member has started on it
	// What member.json holds.
	cluster      string // once bootstrapped
	incarnation  string
	joined       *Joined
	formed       bool
	setReady     bool
	becomesVoter bool
	tlsOnly      bool
	incarnations map[string]string
}

func newSimDisk() *simDisk {
	return &simDisk{Disk: memdisk.New(), incarnation: datadir.NewIncarnation()}
}

// clone returns a copy of what is synced.
func (d *simDisk) clone() *simDisk {
	d.Mu.Lock()
	c := *d
	d.Mu.Unlock()
	c.Disk = d.Clone()
	return &c
}

// storage returns the disk as a member's storage.
func (d *simDisk) storage(cluster string, peers []Peer) *datadir.Storage {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	locked := func(f func()) error {
		d.Mu.Lock()
		defer d.Mu.Unlock()
		f()
		return nil
	}
	s := &datadir.Storage{
		Cluster: cluster, Log: d, LogWhere: "simulated log", Stable: d, StableWhere: "simulated stable store",
		Snapshots: memdisk.Snapshots{Disk: d.Disk}, Fresh: !d.boot,
		Close:       func() {},
		Incarnation: d.incarnation, JoinedAt: 1,
		Joins:        d.joined != nil,
		SetJoined:    func() error { return nil },
		Formed:       d.formed,
		Incarnations: d.incarnations,
		SetFormed: func(id string, f map[string]string) error {
			return locked(func() { d.formed, d.cluster, d.incarnations = true, id, f })
		},
		SetJoinedCluster: func(id string) error {
			return locked(func() { d.joined = &Joined{Cluster: id, Index: 1, Members: peers} })
		},
		SetReady:    func() error { return locked(func() { d.setReady = true }) },
		SetPromoted: func() error { return locked(func() { d.becomesVoter = false }) },
		SetTLSOnly:  func() error { return locked(func() { d.tlsOnly = true }) },
	}
	s.AwaitsConfiguration.Store(!d.setReady)
	s.TLSOnly.Store(d.tlsOnly)
	d.boot = true
	s.Peers = addresses(peers)
	s.BecomesVoter.Store(d.becomesVoter)
	if d.cluster != "" {
		s.Cluster = d.cluster
	}
	if d.joined != nil {
		s.Cluster, s.JoinedAt, s.Peers = d.joined.Cluster, d.joined.Index, addresses(d.joined.Members)
		s.Keys = d.joined.Keys
	}
	return s
}
