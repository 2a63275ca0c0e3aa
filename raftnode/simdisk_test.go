package raftnode

import "trivet/raftnode/internal/memdisk"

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

func newSimDisk() *simDisk { return &simDisk{Disk: memdisk.New(), incarnation: newIncarnation()} }

// clone returns a copy of what is synced.
func (d *simDisk) clone() *simDisk {
	d.Mu.Lock()
	c := *d
	d.Mu.Unlock()
	c.Disk = d.Clone()
	return &c
}

// storage returns the disk as a member's storage.
func (d *simDisk) storage(cluster string, peers []Peer) *storage {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	locked := func(f func()) error {
		d.Mu.Lock()
		defer d.Mu.Unlock()
		f()
		return nil
	}
	s := &storage{
		cluster: cluster, log: d, logWhere: "simulated log", stable: d, where: "simulated stable store",
		snapshots: memdisk.Snapshots{Disk: d.Disk}, fresh: !d.boot,
		close:       func() {},
		incarnation: d.incarnation, joinedAt: 1,
		joins:        d.joined != nil,
		joined:       func() error { return nil },
		formed:       d.formed,
		incarnations: d.incarnations,
		setFormed: func(id string, f map[string]string) error {
			return locked(func() { d.formed, d.cluster, d.incarnations = true, id, f })
		},
		setJoinedCluster: func(id string) error {
			return locked(func() { d.joined = &Joined{Cluster: id, Index: 1, Members: peers} })
		},
		setReady:    func() error { return locked(func() { d.setReady = true }) },
		setPromoted: func() error { return locked(func() { d.becomesVoter = false }) },
		setTLSOnly:  func() error { return locked(func() { d.tlsOnly = true }) },
	}
	s.awaitsConfiguration.Store(!d.setReady)
	s.tlsOnly.Store(d.tlsOnly)
	d.boot = true
	s.peers = addresses(peers)
	s.becomesVoter.Store(d.becomesVoter)
	if d.cluster != "" {
		s.cluster = d.cluster
	}
	if d.joined != nil {
		s.cluster, s.joinedAt, s.peers = d.joined.Cluster, d.joined.Index, addresses(d.joined.Members)
		s.keys = d.joined.Keys
	}
	return s
}
