package rehearsal

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"
)

// Accidents that must neither stop a healthy quorum nor lose a write.

// awaitExit waits until a process that is not in s.members has exited with the given message.
func (s *site) awaitExit(m *machine, message string) {
	s.await(func() error {
		if m.process.Running() {
			return fmt.Errorf("%s in %s still runs", m.id, m.dir)
		}
		return nil
	})
	require.Contains(s.t, m.process.Output(), message)
	s.kill(m)
}

// letCloneEscape runs a drill on clones of all machines, and later starts one of them beside the originals.
// In place of an isolated network, the drill uses the originals' addresses while those are stopped.
func (s *site) letCloneEscape() {
	originals := s.members
	s.stop(originals...)
	var clones []*machine
	for _, m := range originals {
		clone := s.install(m.id, m.host)
		dir := clone.dir
		*clone = *m
		clone.dir = dir
		s.copy(m.dir, clone.dir)
		clones = append(clones, clone)
	}
	s.clients.away.Store(true)
	s.members = clones
	s.start(clones...)
	s.awaitReady(clones...)
	s.await(s.agreement)
	s.stop(clones...)
	s.clients.away.Store(false)
	s.members = originals
	s.start(originals...)
	s.settle()

	i := s.rnd.IntN(len(clones))
	clone, original := clones[i], originals[i]
	clone.host = s.newHost()
	var down []*machine
	switch s.rnd.IntN(4) {
	case 0: // as with a host name that resolves to the original
		clone.options = append(slices.Clone(clone.options), "--advertise-peer", original.peer())
	case 1:
		down = append(down, original)
	case 2:
		down, clone.host = append(down, original), original.host
	}
	s.stopOrKill(down...)
	s.start(clone)
	s.awaitExit(clone, "the data directory is an older copy")
	s.check()
	s.start(down...)
	for _, m := range clones {
		s.delete(m.data())
	}
}

// returnAfterRecovery starts a quorum of the old cluster after the third member was recovered.
func (s *site) returnAfterRecovery() {
	survivor := pick(s.rnd, s.members)
	received, old := s.checkValues(survivor), s.except(survivor)
	s.kill(old...)
	s.stop(survivor)
	s.clients.rewind(received)
	s.recover(survivor)
	s.settle()
	s.start(old...)
	for _, m := range old {
		s.awaitExit(m, "this member's cluster has been replaced")
	}
	s.check()
	s.lose(old...)
	s.rejoin(old)
}

// damageLeadersSnapshot corrupts or deletes the snapshot that a returning follower needs.
func (s *site) damageLeadersSnapshot() {
	s.setSnapshotBytes("2MiB", s.members...)
	follower := pick(s.rnd, s.except(s.leadingMember()))
	s.stop(follower)
	// The leader keeps the log of a few snapshots for a follower that is behind.
	seen := s.snapshotsOf(s.running()[0])
	for want := len(seen) + 4; len(seen) < want; {
		s.fill()
		seen = slices.Compact(slices.Sorted(slices.Values(append(seen, s.snapshotsOf(s.running()[0])...))))
	}
	s.check()

	corrupt, files := s.oneIn(2), s.snapshotsOf(s.leadingMember())
	require.NotEmpty(s.t, files)
	for _, file := range files {
		if !corrupt {
			s.delete(file)
			continue
		}
		s.note("corrupt %s", file)
		if err := flipAByte(s.path(file)); !os.IsNotExist(err) { // a newer snapshot may have replaced it
			require.NoError(s.t, err)
		}
	}
	s.start(follower)
	s.check()
	require.Contains(s.t, follower.process.Output(), "receiving a snapshot")
	for _, m := range s.members { // each has a snapshot to start from
		s.restart(m)
	}
}

func (s *site) leadingMember() *machine {
	i := -1
	s.await(func() error {
		var view struct{ Leader string }
		err := s.clients.get(s.running()[0].url()+"/v1/status", &view)
		if i = slices.IndexFunc(s.members, func(m *machine) bool { return m.id == view.Leader }); err == nil && i < 0 {
			return fmt.Errorf("the leader is %q", view.Leader)
		}
		return err
	})
	return s.members[i]
}

// snapshotsOf lists the state files of a member's complete snapshots.
func (s *site) snapshotsOf(m *machine) (files []string) {
	entries, err := os.ReadDir(s.path(m.data() + "/snapshots"))
	require.NoError(s.t, err)
	for _, e := range entries {
		if e.IsDir() && filepath.Ext(e.Name()) != ".tmp" {
			files = append(files, filepath.Join(m.data(), "snapshots", e.Name(), "state.bin"))
		}
	}
	return files
}
