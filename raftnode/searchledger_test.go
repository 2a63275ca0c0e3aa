package raftnode

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// ledger checks each entry of one cluster as its members apply it. A leader applies an entry at the virtual instant of
// its commit, unless a fault blocks it.
type ledger struct {
	mu sync.Mutex
	// results are those of the first member that applied an entry, by index.
	results map[uint64][]*trivetpb.Result
	// disks has the latest disk of each member. It is nil for a cluster on real files.
	disks map[string]*simDisk
	// voters are those of the last applied configuration.
	voters []string
	// proposed has the voters of every configuration that a disk has ever synced.
	proposed map[logPosition][]string
}

type logPosition struct{ index, term uint64 }

func newLedger(inMemory bool) *ledger {
	g := &ledger{results: map[uint64][]*trivetpb.Result{}, proposed: map[logPosition][]string{}}
	if inMemory {
		g.disks = map[string]*simDisk{}
	}
	return g
}

func (g *ledger) setDisk(id string, d *simDisk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.disks != nil {
		g.disks[id] = d
	}
}

// applied checks that a new entry is durable, and that a known one has the same results as before.
func (g *ledger) applied(l *raft.Log, results []*trivetpb.Result) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if first, known := g.results[l.Index]; known {
		if !slices.EqualFunc(first, results, equalResults) {
			return fmt.Errorf("its results are %v, but were %v when it was first applied", results, first)
		}
		return nil
	}
	copies := make([]*trivetpb.Result, len(results))
	for i, result := range results { // the store recycles their memory, including that of strings
		copies[i] = new(trivetpb.Result)
		if err := copies[i].UnmarshalVT(encodeResult(result)); err != nil {
			return err
		}
	}
	g.results[l.Index] = copies
	if g.disks == nil {
		return nil
	}
	err := g.checkDurable(l)
	if l.Type == raft.LogConfiguration {
		g.voters = votersIn(l)
	}
	return err
}

func encodeResult(r *trivetpb.Result) []byte {
	b, _ := r.MarshalVT() // cannot fail: the schema has no required fields
	return b
}

func equalResults(a, b *trivetpb.Result) bool { return slices.Equal(encodeResult(a), encodeResult(b)) }

func votersIn(l *raft.Log) []string { return raftconf.Voters(raft.DecodeConfiguration(l.Data)) }

// checkDurable requires that a quorum of disks has an entry that no member has applied before, and that therefore no
// snapshot covers. A leader counts by the last configuration in its log, which may follow the entry.
func (g *ledger) checkDurable(l *raft.Log) error {
	holders := slices.DeleteFunc(slices.Sorted(maps.Keys(g.disks)), func(id string) bool {
		var stored raft.Log
		return g.disks[id].GetLog(l.Index, &stored) != nil || stored.Term != l.Term
	})
	isQuorumOf := func(voters []string) bool {
		count := 0
		for _, id := range holders {
			if slices.Contains(voters, id) {
				count++
			}
		}
		return count > len(voters)/2
	}
	if isQuorumOf(g.voters) {
		return nil
	}
	for at, voters := range g.proposed {
		if at.index >= l.Index && at.term >= l.Term && isQuorumOf(voters) {
			return nil
		}
	}
	return fmt.Errorf("only %v have synced it, and the voters are %v", holders, g.voters)
}

// observedLog tells a ledger of the configurations that a disk has synced.
type observedLog struct {
	*simDisk
	ledger *ledger
}

func (o observedLog) StoreLogs(logs []*raft.Log) error {
	if err := o.simDisk.StoreLogs(logs); err != nil {
		return err
	}
	o.ledger.mu.Lock()
	defer o.ledger.mu.Unlock()
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			o.ledger.proposed[logPosition{l.Index, l.Term}] = votersIn(l)
		}
	}
	return nil
}
