package readindex

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// The wait follows the duration of rounds, up to a limit, so that a distant cluster does not always ask all
// voters.
func TestPollWaitScalesWithRoundTripTimeWithinLimits(t *testing.T) {
	for _, row := range []struct{ round, want time.Duration }{
		{0, MinPollWait},
		{100 * time.Microsecond, MinPollWait},
		{5 * time.Millisecond, 20 * time.Millisecond},
		{time.Second, 125 * time.Millisecond},
	} {
		p := poll{}
		for range 100 {
			p.took(row.round)
		}
		require.InDelta(t, row.want, p.wait(250*time.Millisecond), float64(row.want)/100)
	}
	p := poll{average: time.Second}
	require.Equal(t, MinPollWait, p.wait(time.Millisecond))
}

// The order lists each voter of the configuration once, and is stable.
func TestPollOrderListsTheOtherVotersWithResponsiveOnesFirst(t *testing.T) {
	p := poll{}
	server := func(id string, s raft.ServerSuffrage) raft.Server {
		return raft.Server{ID: raft.ServerID(id), Suffrage: s}
	}
	ids := func() (ids []string) {
		for _, v := range p.order {
			ids = append(ids, v.id)
		}
		return ids
	}
	conf := raft.Configuration{Servers: []raft.Server{
		server("a", raft.Voter), server("b", raft.Voter), server("c", raft.Voter), server("d", raft.Nonvoter),
	}}
	own, voters := p.begin(conf, "a")
	require.Equal(t, []int{1, 3}, []int{own, voters})
	require.Equal(t, []string{"b", "c"}, ids())
	p.alarm(time.Hour)
	p.acked(p.find("c"))
	p.end()
	p.begin(conf, "a")
	require.Equal(t, []string{"c", "b"}, ids())
	p.end()
	conf.Servers[1].Suffrage, conf.Servers[3].Suffrage = raft.Nonvoter, raft.Voter
	own, voters = p.begin(conf, "x")
	require.Equal(t, []int{0, 3}, []int{own, voters})
	require.Equal(t, []string{"c", "a", "d"}, ids())
	p.end()
}
