package rehearsal

import (
	"cmp"
	"fmt"
	"time"
)

// The procedures of docs/start-a-cluster.md, docs/add-a-member.md and docs/replace-a-member.md.

// begin bootstraps a cluster, and grows it to three members.
func (s *site) begin(initial int) {
	for range initial {
		s.members = append(s.members, s.newMachine())
	}
	if s.secured {
		s.createCerts()
	}
	s.bootstrap()
	s.admitClients()
	s.settle()
	s.growToThree()
}

// bootstrap starts the members as a new cluster. Clients stay away from it.
func (s *site) bootstrap() {
	s.clients.away.Store(true)
	oneCommandLine := s.oneIn(3)
	for _, m := range s.members {
		m.first = list(s.members, ",", (*machine).namedPeer)
		if oneCommandLine && len(s.members) > 1 {
			m.join = list(s.members, ",", (*machine).url)
		}
	}
	s.start(s.members...)
	s.run(ready)
}

func (s *site) growToThree() {
	for len(s.members) < 3 {
		s.add(s.newMachine())
	}
}

func (s *site) add(m *machine) {
	s.issueJoinToken(m)
	s.join(m)
}

func (s *site) issueJoinToken(m *machine) {
	if s.secured {
		s.retry(s.interrupted(tokenJoin.with("> t", "> "+m.token())))
	}
}

// join starts new members, and sometimes kills and restarts one as it joins.
func (s *site) join(machines ...*machine) {
	for _, m := range machines {
		m.join = cmp.Or(s.joinURLs, list(s.shuffled(), ",", (*machine).url))
	}
	s.members = append(s.members, machines...)
	s.start(machines...)
	if m := machines[0]; s.oneIn(3) {
		time.Sleep(s.moment())
		s.kill(m)
		if m.first == "" && s.oneIn(3) {
			m.host = s.newHost()
		}
		s.start(m)
	}
	s.settle()
}

// remove removes a member, which must exit if it is running.
func (s *site) remove(m *machine) {
	s.members = s.except(m)
	s.retry(s.interrupted(clusterRemove.with("n2", m.id)))
	s.await(func() error {
		if m.process.Running() {
			return fmt.Errorf("%s still runs after its removal", m.id)
		}
		return nil
	})
	s.lose(m)
	s.settle()
}

func (s *site) replace(old, m *machine) {
	s.lose(old)
	s.fill()
	if s.secured {
		s.retry(s.interrupted(clusterReplace.with("n2", old.id, "> t", "> "+m.token())))
		s.members = s.except(old)
	} else {
		s.remove(old)
	}
	s.join(m)
}

// perhapsWithOneDown runs f, sometimes while a member is down.
func (s *site) perhapsWithOneDown(f func()) {
	if s.oneIn(2) {
		f()
		return
	}
	m := pick(s.rnd, s.members)
	s.stopOrKill(m)
	f()
	s.start(m)
	s.check()
}

// replaceFirst reuses the ID of the oldest member, which may once have been the only voter.
func (s *site) replaceFirst() { s.replace(s.members[0], s.reinstall(s.members[0])) }

func (s *site) replaceUnderNewID() {
	old := s.members[0]
	s.replace(old, s.install(s.newID(), pick(s.rnd, []string{old.host, s.newHost()})))
}

func (s *site) replaceAll() {
	for range s.members {
		pick(s.rnd, []func(){s.replaceFirst, s.replaceUnderNewID})()
	}
}

func (s *site) growAndShrink() {
	s.perhapsWithOneDown(func() {
		s.add(s.newMachine())
		s.add(s.newMachine())
	})
	s.perhapsWithOneDown(func() {
		s.remove(pick(s.rnd, s.running()))
		s.remove(pick(s.rnd, s.running()))
	})
}

func (s *site) shrinkAndGrow() {
	leaving := s.shuffled()[1:]
	for _, m := range leaving {
		s.remove(m)
	}
	s.rejoin(leaving)
}

// rejoin adds former members with empty data directories.
func (s *site) rejoin(former []*machine) {
	for _, old := range former {
		s.add(s.reinstall(old))
	}
}

// changeWhileAbsent replaces one or both peers of a member that is down. It returns to form a quorum with one that it has never met.
func (s *site) changeWhileAbsent() {
	absent := pick(s.rnd, s.members)
	s.stopOrKill(absent)
	for _, old := range s.running()[s.rnd.IntN(2):] {
		s.add(s.newMachine())
		s.remove(old)
	}
	failing := s.running()[0]
	s.kill(failing)
	s.start(absent)
	s.settle()
	s.start(failing)
}

// moveMembers moves two members at once, and then each in turn.
func (s *site) moveMembers() {
	s.move(s.shuffled()[1:]...)
	s.perhapsWithOneDown(func() {
		for _, m := range s.running() {
			s.move(m)
		}
	})
}

func (s *site) move(machines ...*machine) {
	s.stop(machines...)
	for _, m := range machines {
		m.host = s.newHost()
	}
	s.start(machines...)
	s.settle()
}

func (s *site) addReplica() *machine {
	m := s.newMachine()
	m.role, m.options = "replica", []string{"--role", "replica"}
	s.add(m)
	return m
}

// promoteReplica lets a replica take the place of a voter. Both keep their new roles after a restart.
func (s *site) promoteReplica() {
	voter := s.members[0]
	var replica *machine
	s.perhapsWithOneDown(func() { replica = s.addReplica() })
	if s.oneIn(2) {
		s.move(replica)
	}
	s.retry(s.interrupted(clusterPromote.with("ID", replica.id)))
	s.retry(s.interrupted(clusterDemote.with("ID", voter.id)))
	replica.role, voter.role = "voter", "replica"
	if s.secured {
		s.awaitOutput(replica.process, "has no ca.key")
		s.copyCAKey(replica)
	}
	s.restart(replica)
	s.restart(voter)
	s.settle()
	s.remove(voter)
}

func (s *site) rollingRestart() {
	for _, m := range s.shuffled() {
		s.retry(s.interrupted(clusterTransfer.with("n3", pick(s.rnd, s.members).id)))
		s.restart(m)
	}
}

// restartAll stops the cluster, and at first starts only a quorum.
func (s *site) restartAll() {
	s.stopOrKill(s.members...)
	order := s.shuffled()
	s.start(order[1:]...)
	s.settle()
	s.start(order[0])
}
