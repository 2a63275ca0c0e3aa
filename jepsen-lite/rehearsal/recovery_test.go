package rehearsal

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// The procedures of docs/recovery.md. Each may lose the writes after a certain point, and no others.

// loseAllBut leaves one stopped member.
func (s *site) loseAllBut(survivor *machine) (lost []*machine) {
	received, lost := s.checkValues(survivor), s.except(survivor)
	s.lose(lost...)
	s.stop(survivor)
	s.clients.rewind(received)
	return lost
}

// recover starts a stopped member as a cluster of its own.
func (s *site) recover(m *machine, options ...string) {
	s.members = []*machine{m}
	s.recoverDirectory(m, options...)
	s.start(m)
	s.awaitReady(m)
}

// recoverDirectory lists all members as peers. It passes --yes, because there is no terminal to confirm on.
func (s *site) recoverDirectory(m *machine, options ...string) string {
	s.run(writePeers.with("n3=10.0.0.3:7171", "'"+list(s.members, "\n", (*machine).namedPeer)+"'"))
	return s.run(s.interrupted(recoverData.with(exampleData, m.data()).plus("--yes").plus(options...)))
}

func (s *site) recoverFromSurvivor() {
	survivor := pick(s.rnd, s.members)
	lost := s.loseAllBut(survivor)
	s.recover(survivor)
	s.settle()
	s.rejoin(lost)
}

// recoverFromTwo falls back to one survivor if the two report different cluster IDs.
func (s *site) recoverFromTwo() {
	order := s.shuffled()
	received := s.checkValues(order[0])
	s.fill()
	s.clients.away.Store(true)
	s.check()
	s.kill(order...)
	s.clients.away.Store(false)
	s.members = slices.Clone(order[:2])
	newCluster := func(m *machine) string {
		id := regexp.MustCompile(`new cluster \w+:`).FindString(s.recoverDirectory(m, "2>&1"))
		require.NotEmpty(s.t, id)
		return id
	}
	if newCluster(order[0]) == newCluster(order[1]) {
		s.start(s.members...)
	} else {
		s.clients.rewind(received)
		s.recover(order[0])
	}
	lost := order[len(s.members):]
	s.lose(lost...)
	s.settle()
	s.rejoin(lost)
}

// recoverFromReplica loses all voters, and with them every copy of the CA key.
func (s *site) recoverFromReplica() {
	survivor := s.addReplica()
	s.loseAllBut(survivor)
	survivor.role = "voter"
	s.recover(survivor)
	s.settle()
	if s.secured {
		s.switchCA()
	}
	s.growToThree()
}

// crashAtEntry imitates a panic of all members. It returns one of them, and an entry that is in its log but not in a snapshot.
func (s *site) crashAtEntry() (m *machine, entry string) {
	m = pick(s.rnd, s.members)
	s.setSnapshotBytes("auto", m)
	before := s.checkValues(m)
	var status struct {
		Applied uint64 `json:"applied_index"`
	}
	s.await(func() error { return s.clients.get(m.url()+"/v1/status", &status) })
	s.fill()
	s.checkValues(m)
	s.kill(m)
	s.lose(s.except(m)...)
	s.clients.rewind(before)
	return m, fmt.Sprint(status.Applied + 1)
}

func (s *site) recoverBeforeEntry() {
	m, entry := s.crashAtEntry()
	lost := s.except(m)
	s.recover(m, "--stop-before", entry)
	s.settle()
	s.rejoin(lost)
}

func (s *site) exportKeys() {
	old, entry := s.crashAtEntry()
	lost := s.except(old)
	s.run(s.interrupted(recoverExport.with("DIR", old.data(), "N", entry)))
	s.lose(old)
	values := s.clients.acknowledged()
	s.clients.rewind(map[string]string{})
	s.bootstrapAgain(old)
	m := s.members[0]
	s.stop(m)
	s.recover(m)
	s.admitClients()
	s.rejoin(lost)
	s.retry(s.interrupted(loadKeys))
	s.clients.expect(values)
}

func (s *site) rollBackAll() {
	m := pick(s.rnd, s.members)
	copied, lost := s.checkValues(m), s.except(m)
	s.copyVolume(m)
	s.settle()
	s.lose(s.members...)
	s.clients.rewind(copied)
	s.copy("volume", m.data())
	s.recover(m)
	s.settle()
	s.rejoin(lost)
}

// bootstrapAgain starts an empty cluster in place of lost members, with their certificates or new ones.
func (s *site) bootstrapAgain(lost ...*machine) {
	s.members = nil
	keepCerts := s.secured && s.oneIn(2)
	for _, old := range lost {
		m := s.install(old.id, old.host)
		if keepCerts {
			s.copy(old.certs(), m.certs())
		}
		s.members = append(s.members, m)
	}
	if s.secured && !keepCerts {
		s.createCerts()
	}
	s.bootstrap()
	if keepCerts {
		s.resetAdminToken()
	}
}

// lastHistory runs a restore that must refuse to choose among histories, and returns the one that ends last.
func (s *site) lastHistory(restore quote) string {
	_, err := s.try(restore, patience)
	require.Error(s.t, err)
	choices := regexp.MustCompile(`--cluster (\S+) \(until (\S+)\)`).FindAllStringSubmatch(err.Error(), -1)
	require.Len(s.t, choices, s.histories, "%v", err)
	return slices.MaxFunc(choices, func(a, b []string) int { return strings.Compare(a[2], b[2]) })[1]
}

func (s *site) restoreIntoNewCluster() {
	save, restore := saveSnapshot, restoreSnapshot.with("FILE", "before-upgrade.snapshot")
	useTarget := s.oneIn(2)
	if useTarget {
		s.histories++
		save, restore = backUp.with("/mnt/backups", "backups"), restoreTarget.with("TARGET", "backups")
	}
	saved := s.clients.acknowledged()
	s.retry(s.interrupted(save))
	s.fill()
	s.lose(s.members...)
	s.clients.rewind(saved)
	s.bootstrapAgain(s.members...)
	if useTarget && s.histories > 1 {
		restore = restore.plus(chooseHistory.with("NAME", s.lastHistory(restore)).text)
	}
	if s.secured {
		restore = restore.plus("--tokens")
	}
	var down []*machine
	if s.oneIn(3) {
		s.retry(clusterFinalize) // which the restore can do only while all members run
		down = s.shuffled()[:1]
	}
	s.stopOrKill(down...)
	s.retry(s.interrupted(restore))
	s.clients.away.Store(false)
	s.start(down...)
}
