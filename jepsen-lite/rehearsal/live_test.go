package rehearsal

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

// live is the origin of a chain that runs under a service and a continuous backup. Its members keep their addresses,
// and share a command line whose initial cluster is the easiest to duplicate: the first member alone.
const live = "live"

// mistakes are the procedures of a live chain, apart from those that fill the cluster.
var mistakes = map[string]func(*site){
	"wipe-first":     func(s *site) { s.wipe(s.byID()[0]) },
	"wipe-other":     func(s *site) { s.wipe(pick(s.rnd, s.byID()[1:])) },
	"roll-back-one":  (*site).rollBackOne,
	"roll-back":      func(s *site) { s.rollBackAll(); s.noteNewCluster() },
	"restore-twice":  (*site).restoreTwice,
	"restart-backup": (*site).restartArchiver,
	"lose-object":    func(s *site) { s.harmObject(os.Remove) },
	"corrupt-object": func(s *site) { s.harmObject(flipAByte) },
	"one-offs":       (*site).pruneAndFailOneOffs,
	"leader-ahead":   func(s *site) { s.leadWithWrongClock(2 * time.Hour) },
	"leader-behind":  func(s *site) { s.leadWithWrongClock(-2 * time.Hour) },
	"backup-ahead":   (*site).archiveWithWrongClock,
	"hold-level":     func(s *site) { s.reconfigure("--hold-level", fmt.Sprint(store.MinLevel-s.rnd.IntN(2))) },
	"small-disks":    (*site).shrinkDisks,
}

func (s *site) rehearseLive(steps []string) {
	known := maps.Clone(mistakes)
	maps.Copy(known, endings)
	require.Subset(s.t, names(known), steps)
	s.snapshotBytes = "auto"
	s.members = []*machine{s.newMachine(), s.newMachine(), s.newMachine()}
	s.first, s.joinURLs = s.members[0].namedPeer(), list(s.members, ",", (*machine).url)
	s.replaceCluster(map[string]string{})
	s.startService()
	s.seedData()
	s.checkLive()
	for _, name := range steps {
		s.note("== %s", name)
		known[name](s)
		s.checkLive()
	}
}

// checkLive verifies the invariants of the package comment.
func (s *site) checkLive() {
	s.admitClients()
	s.check()
	s.checkService()
	require.Equal(s.t, s.cluster(), s.reportedCluster())
	s.checkArchive()
}

func (s *site) byID() []*machine {
	return slices.SortedFunc(slices.Values(s.members), func(a, b *machine) int { return strings.Compare(a.id, b.id) })
}

func (s *site) cluster() string { return s.clusters[len(s.clusters)-1] }

func (s *site) reportedCluster() string {
	var view struct{ Cluster string }
	s.await(func() error { return s.clients.get(s.members[0].url()+"/v1/cluster", &view) })
	return view.Cluster
}

func (s *site) noteNewCluster() {
	id := s.reportedCluster()
	require.NotContains(s.t, s.clusters, id, "a cluster ID was reused")
	s.clusters = append(s.clusters, id)
}

// replaceCluster grows an empty cluster from the first member. The caller restores the given values into it.
func (s *site) replaceCluster(values map[string]string) {
	lost := s.byID()
	s.lose(lost...)
	s.clients.rewind(values)
	s.bootstrapAgain(lost[0])
	s.noteNewCluster()
	for _, old := range lost[1:] {
		m := s.reinstall(old)
		s.members = append(s.members, m)
		s.start(m)
		s.awaitReady(m)
		s.await(s.agreement)
	}
}

// wipe restarts a member with an empty directory. The operator may forget to remove it first, but only once in a chain,
// because the member then waits ten seconds before it replaces its predecessor.
func (s *site) wipe(m *machine) {
	s.lose(m)
	if s.members = s.except(m); s.oneIn(2) || s.forgotRemoval {
		s.remove(m)
	} else {
		s.forgotRemoval = true
	}
	s.join(s.reinstall(m))
}

func (s *site) rollBackOne() {
	m := pick(s.rnd, s.members)
	s.copyVolume(m)
	s.awaitWrites(60) // the writes are paced, so this spans several of the peers' polling intervals
	s.check()
	s.kill(m)
	s.members = s.except(m)
	s.copy("volume", m.data())
	s.start(m)
	s.awaitExit(m, "the data directory is an older copy")
	s.wipe(m)
}

func (s *site) restoreTwice() {
	saved := pick(s.rnd, s.restored)
	for range 2 {
		s.awaitWrites(10)
		s.replaceCluster(saved.values)
		s.run(restoreSnapshot.with("FILE", saved.file))
		s.checkService()
	}
}

// reconfigure sets a flag on all members, including those of later clusters.
func (s *site) reconfigure(flag, value string) {
	s.options = slices.Concat(s.options, []string{flag, value})
	for _, m := range s.members {
		m.options = s.options
		s.restart(m)
	}
}

// mountSmallDisk mounts a file system that is small enough to determine the automatic quota.
func (s *site) mountSmallDisk(dir string) error {
	err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=0700,size=288m", "trivet-test", dir).Run()
	if err == nil {
		s.t.Cleanup(func() { require.NoError(s.t, exec.Command("umount", "-l", dir).Run()) })
	}
	return err
}

func (s *site) shrinkDisks() {
	if err := s.mountSmallDisk(s.t.TempDir()); err != nil {
		s.t.Logf("LEFT OUT: small disks need root (mount: %v)", err)
		return
	}
	s.smallDisks = true
	for i, old := range s.members {
		s.stop(old)
		m := s.reinstall(old)
		s.copy(old.data(), m.data())
		s.members[i] = m
		s.start(m)
		s.awaitReady(m)
	}
}
