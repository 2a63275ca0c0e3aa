package rehearsal

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"

	"github.com/stretchr/testify/require"
)

// settle ends a step: it checks the cluster, and writes.
func (s *site) settle() {
	s.check()
	if s.service != nil {
		s.awaitWrites(10) // each step replays the archive, so its log must stay short
		return
	}
	s.fill()
}

// fill writes more entries and bytes than one Raft message holds, so that a member which catches up
// sees each past configuration by itself. It then deletes most of the bytes, which keeps the checks cheap.
func (s *site) fill() {
	const small, largeBytes = 70, 256 << 10
	random := make([]byte, largeBytes/4*3)
	rand.Read(random)
	padding := base64.StdEncoding.EncodeToString(random)
	member, large := pick(s.rnd, s.running()).url(), 4+s.rnd.IntN(9)
	s.note("write %d KiB through %s", large*largeBytes>>10, member)
	put := func(count int, group, padding string) {
		for range count {
			s.await(func() error { return s.clients.put(s.t.Context(), member, group, padding) })
		}
	}
	temporary := fmt.Sprint("temporary", len(s.journal))
	put(small, "small", "")
	put(large, temporary, padding)
	put(1, "large", padding[:32<<10])
	s.await(func() error { return s.clients.deleteGroup(member, temporary) })
}

// check verifies the invariants of the package comment.
func (s *site) check() {
	s.note("check")
	s.awaitReady(s.running()...)
	s.await(s.agreement)
	for _, m := range s.running() {
		s.await(func() error { return s.clients.put(s.t.Context(), m.url(), "check", "") })
	}
	for _, m := range s.running() {
		s.checkValues(m)
	}
}

func (s *site) awaitReady(machines ...*machine) {
	for _, m := range machines {
		s.await(func() error { return s.clients.get(m.url()+"/readyz", new(any)) })
	}
}

// agreement returns an error unless all running members report one leader and the expected membership.
func (s *site) agreement() error {
	want, leaders := map[string]string{}, map[string][]string{}
	for _, m := range s.members {
		want[m.id] = m.role + " at " + m.peer()
	}
	for _, m := range s.running() {
		var view struct {
			Cluster, Leader string
			Members         []struct{ ID, Role, Peer string }
		}
		if err := s.clients.get(m.url()+"/v1/cluster", &view); err != nil {
			return err
		}
		got := map[string]string{}
		for _, member := range view.Members {
			got[member.ID] = member.Role + " at " + member.Peer
		}
		if view.Leader == "" || !maps.Equal(got, want) {
			return fmt.Errorf("%s has the leader %q and the members %v, want %v", m.id, view.Leader, got, want)
		}
		leader := view.Leader + " of " + view.Cluster
		leaders[leader] = append(leaders[leader], m.id)
	}
	if len(leaders) != 1 {
		return fmt.Errorf("the members follow different leaders: %v", leaders)
	}
	return nil
}

// checkValues returns the acknowledged values, having read them from m. Only a failed read is retried, never a wrong one.
func (s *site) checkValues(m *machine) map[string]string {
	want, _ := s.readChecked(m)
	return want
}

// readChecked is like checkValues, and also returns all that m has.
func (s *site) readChecked(m *machine) (want, got map[string]string) {
	want = s.clients.acknowledged()
	s.await(func() (err error) {
		got, err = s.clients.readAll(m.url())
		return err
	})
	for key, value := range want {
		if got[key] != value {
			require.FailNow(s.t, "an acknowledged write is lost, or a lost one is back", "%s returns %.40q for %s, and has %d keys; %d were acknowledged", m.id, got[key], key, len(got), len(want))
		}
	}
	return want, got
}
