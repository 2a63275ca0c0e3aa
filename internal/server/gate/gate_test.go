package gate

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// setLevel applies a term-start entry with the feature level, at the given time of the replicated clock.
func setLevel(s *store.Store, level uint64, clock time.Duration) {
	marker := &trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: level}}}}
	if _, err := s.Apply(s.Index()+1, &trivetpb.Entry{ClockMs: uint64(clock.Milliseconds()), Commands: []*trivetpb.Command{marker}}); err != nil {
		panic(err)
	}
}

func storeAt(level uint64) *store.Store {
	s := store.New()
	setLevel(s, level, 0)
	return s
}

// upgradingNode is a member at store.MinLevel that is never behind.
type upgradingNode struct{ storeNode }

func (*upgradingNode) AwaitRead(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
	return raftnode.Proof{}, nil
}

// newUpgradingGate returns a gate for a cluster of the given age, in which a put of the key "new" needs the next level.
func newUpgradingGate(age time.Duration) (*Gate, *upgradingNode) {
	n := &upgradingNode{storeNode{state: store.NewOfLevel(store.MinLevel + 1)}}
	setLevel(n.state, store.MinLevel, age)
	g := New(n, false, slog.New(slog.DiscardHandler))
	g.levelOf = func(c *trivetpb.Command) (uint64, string) {
		if string(c.GetOp().GetPut().GetKey()) == "new" {
			return store.MinLevel + 1, "new keys"
		}
		return store.LevelOf(c)
	}
	return g, n
}

func putsOf(keys ...string) (commands []*trivetpb.Command) {
	for _, key := range keys {
		op := &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key)}}}
		commands = append(commands, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}})
	}
	return commands
}

// An upgrade may take hours, so requests do not wait for it.
func TestOnlyTheCommandsOfALaterLevelFailDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, n := newUpgradingGate(NewClusterWait)
		began := time.Now()
		results, p := g.CheckLevelAndCommit(t.Context(), putsOf("a", "new", "b"))
		require.Nil(t, p)
		require.Zero(t, time.Since(began))
		require.Equal(t, trivetpb.Code_UPGRADING, results[1].Problem.GetCode())
		require.Contains(t, results[1].Problem.Detail, "the cluster supports new keys only after all members are upgraded")
		require.False(t, results[1].Problem.Unknown)
		require.Equal(t, []uint64{2, 3}, []uint64{results[0].Revision, results[2].Revision})
		require.EqualValues(t, 2, n.state.Stats().Keys)

		n.problem = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER}
		results, _ = g.CheckLevelAndCommit(t.Context(), putsOf("new", "a"))
		require.Equal(t, trivetpb.Code_UPGRADING, results[0].Problem.GetCode())
		require.Equal(t, trivetpb.Code_NO_LEADER, results[1].Problem.GetCode())
	})
}

func TestACommandOfALaterLevelWaitsForThatLevelInANewCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, n := newUpgradingGate(0)
		time.AfterFunc(NewClusterWait/2, func() { setLevel(n.state, store.MinLevel+1, 0) })
		results, p := g.CheckLevelAndCommit(t.Context(), putsOf("new"))
		require.Nil(t, p)
		require.Nil(t, results[0].Problem)
	})
}
