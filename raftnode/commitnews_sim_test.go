package raftnode

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// After the last write, a stale read on any follower that follows closely soon sees it, though nobody watches or waits there. That costs one question of each.
func TestSimIdleFollowersSoonHaveTheLastWrite(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters, " voters and a replica"), func(t *testing.T) {
			runSimWith(t, voters, 1, nil, func(s *sim) {
				leader := s.leader()
				s.join(s.ids[voters], leader, true)
				time.Sleep(time.Second) // virtual: idle
				followers := followClosely(s.followers())
				require.Len(t, followers, voters)
				for i := range 20 {
					asked := asksOf(followers)
					require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
					time.Sleep(quietPause + 2*time.Millisecond) // virtual
					for _, f := range followers {
						require.Equal(t, leader.store.Revision(), f.store.Revision(), f.ID())
					}
					time.Sleep(200 * time.Millisecond) // virtual
					require.LessOrEqual(t, asksOf(followers)-asked, uint64(len(followers)))
				}
			})
		})
	}
}

// While entries follow each other, each brings the news of the one before, and nobody asks.
func TestSimBusyFollowersAskForNoNews(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, followers := s.leader(), followClosely(s.followers())
		time.Sleep(time.Second) // virtual: idle
		asked := asksOf(followers)
		for i := range 100 {
			require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
			time.Sleep(quietPause / 2) // virtual
		}
		require.Equal(t, asked, asksOf(followers))
	})
}

// A node that does not follow closely, and on which nobody waits, leaves it to raft.
func TestSimOtherFollowersAskForNoNews(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, followers := s.leader(), s.followers()
		time.Sleep(time.Second) // virtual: idle
		asked := asksOf(followers)
		require.Nil(t, simPut(leader, "k", "v", time.Second))
		time.Sleep(time.Second) // virtual
		require.Equal(t, asked, asksOf(followers))
		require.Equal(t, leader.store.Revision(), followers[0].store.Revision())
	})
}

func followClosely(nodes []*Node) []*Node {
	for _, n := range nodes {
		n.FollowClosely()
	}
	return nodes
}

// asksOf returns how often the nodes have asked a leader what is committed.
func asksOf(nodes []*Node) (asks uint64) {
	for _, n := range nodes {
		asks += n.counters.asks.Load() + n.counters.asksFailed.Load()
	}
	return asks
}
