package store

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/tokens"
)

// createFor creates the n-th token with a TTL. It may write every key.
func createFor(n int, ttlMS uint64) *trivetpb.Command {
	c := createToken("svc", n, mayWrite(""))
	c.GetTokenCreate().TtlMs = ttlMS
	return c
}

func bindFor(ttlMS uint64) *trivetpb.Command {
	c := createFor(0, ttlMS)
	c.GetTokenCreate().Token.Certificate, c.GetTokenCreate().Token.Hash = "CN=web", access.IdentityHash("CN=web")
	return c
}

// withRealTokens returns a store with a settled and an unsettled token.
func withRealTokens(t *testing.T) *Store {
	s := storeAt(t, levels.RealTimeTokens)
	atWall(t, s, 0, exactly(1000), createFor(1, 5000))
	atWall(t, s, 0, WallTime{}, createFor(2, 5000))
	return s
}

// The model has the two deadlines of each token. Its entries have outages, unknown times and wrong clocks.
func TestTokenDeadlinesMatchTheModel(t *testing.T) {
	type deadlines struct{ clockMS, realMS uint64 }
	for seed := range uint64(20) {
		g, replicas, model := rand.New(rand.NewPCG(seed, 1)), newReplicaSet(t, defaultEagerWork), map[uint64]deadlines{}
		s, clockMS, trueMS := replicas.replayed, uint64(0), uint64(1<<40)
		backup := replicas.apply(levelEntry(levels.RealTimeTokens - 1))
		for step := range 60 {
			passed := oneOf[uint64](g, 0, 500, 1000)
			clockMS, trueMS = clockMS+passed, trueMS+passed+oneOf[uint64](g, 0, 0, 0, 3000)
			now := oneOf(g, exactly(trueMS), exactly(trueMS), WallTime{trueMS - 2000, trueMS}, WallTime{trueMS, trueMS + 2000}, WallTime{0, trueMS - 9000}, WallTime{})
			for id, d := range model {
				if d.realMS == tokens.Unsettled && now.known() {
					model[id] = deadlines{d.clockMS, now.LatestMS + beyond(d.clockMS, clockMS) + 1}
				} else if d.realMS != 0 && d.realMS <= now.MajorityMS {
					delete(model, id)
				}
			}
			entry := &trivetpb.Entry{ClockMs: clockMS, UnixMs: now.MajorityMS, LatestUnixMs: now.LatestMS}
			switch ttlMS := oneOf[uint64](g, 1000, 4000, 9000); {
			case step == 10:
				entry.Commands = levelEntry(levels.RealTimeTokens).Commands
			case step%20 == 19:
				entry.Commands = uploadAll(uint64(step), backup, 1<<20)
			case g.IntN(3) == 0:
				entry.Commands = []*trivetpb.Command{expire()}
				maps.DeleteFunc(model, func(_ uint64, d deadlines) bool { return d.clockMS <= clockMS })
			default:
				c := oneOf(g, createFor(1+g.IntN(3), ttlMS), createJoin(4, ttlMS), bindFor(ttlMS))
				entry.Commands = []*trivetpb.Command{c, useToken(tokenID(4), "n4")}
				token, d := c.GetTokenCreate().Token, deadlines{clockMS: ledger.After(clockMS, ttlMS)}
				if step > 10 {
					if d.realMS = tokens.Unsettled; now.known() {
						d.realMS = now.LatestMS + ttlMS
					}
				}
				if _, exists := model[access.IDOf(token.Hash)]; !exists || token.Certificate != "" {
					model[access.IDOf(token.Hash)] = d
				}
			}
			if file := replicas.apply(entry); step%20 == 5 {
				backup = file
			}
			got, next, unsettled := map[uint64]deadlines{}, uint64(ledger.Never), false
			for token := range s.APITokens().All() {
				if got[token.Id] = (deadlines{token.DeadlineMs, token.RealMs}); token.RealMs != 0 {
					next, unsettled = min(next, token.RealMs), unsettled || token.RealMs == tokens.Unsettled
				}
			}
			require.Equal(t, model, got, "seed %d, step %d", seed, step)
			date, _ := s.NextDate()
			require.Equal(t, next, date, "the leader must propose an entry then")
			require.Equal(t, unsettled, s.HasProvisional())
			requireSound(t, s, false)
		}
	}
}

func TestNoCommandUsesAnOverdueTokenDuringABacklog(t *testing.T) {
	const count = 2000
	s := storeAt(t, levels.RealTimeTokens)
	for n := range count {
		atWall(t, s, 0, exactly(1000), createFor(10+n, 1000))
	}
	atWall(t, s, 0, exactly(1000), createFor(1, 2000), createJoin(2, 2000), createFor(3, 2000))
	write := func() *trivetpb.Command { return by(1, opCommand(putOp("a", ""))) }
	require.Nil(t, atWall(t, s, 0, WallTime{LatestMS: 9000}, write())[0].Problem, "nothing waits for the time")

	results := atWall(t, s, 0, exactly(3000), write(), useToken(tokenID(2), "n4"), createFor(3, 2000))
	require.Equal(t, trivetpb.Code_UNAUTHENTICATED, results[0].Problem.GetCode())
	require.Equal(t, trivetpb.Code_UNAUTHENTICATED, results[1].Problem.GetCode())
	require.EqualValues(t, 5000, results[2].GetToken().Token.RealMs, "the secret gets a new token")
	require.Less(t, s.Work(), uint64(2*datedShare))
	require.Greater(t, s.state.apiTokens.Len(), count/2)
	for range 3 {
		atWall(t, s, 0, exactly(3000), expire())
	}
	require.Equal(t, 1, s.state.apiTokens.Len())
}

func TestAFrozenLeaderExtendsTheTokensThatItStarted(t *testing.T) {
	s := storeAt(t, levels.RealTimeTokens)
	atWall(t, s, 0, exactly(1000), createFor(1, 5000), createAdmin(3))
	atWall(t, s, 0, exactly(2000), createFor(2, 5000))
	c := expire()
	c.GetExpire().Extend = view(t, s, 0).TTLsSince(2000)
	require.Equal(t, []uint64{tokenID(2)}, c.GetExpire().Extend)
	atWall(t, s, 0, WallTime{2000, 60_000}, c)
	atWall(t, s, 0, exactly(64_000))
	require.Nil(t, s.APITokens().Find(tokenID(1)))
	require.NotNil(t, s.APITokens().Find(tokenID(2)))
	require.NotNil(t, s.APITokens().Find(tokenID(3)))
}

func TestOnlyTheStateMachineSetsATokensRealDeadline(t *testing.T) {
	s, c := withRealTokens(t), createFor(3, 5000)
	c.GetTokenCreate().Token.RealMs = 1
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c)

	token := s.APITokens().Find(tokenID(1)).APIToken
	load := func(level uint64, change func(*trivetpb.APIToken)) string {
		table, m := tokens.New(&ledger.State{Settings: Settings{Level: level}}), proto.CloneOf(token)
		table.LoadHeader(&trivetpb.SnapshotHeader{HadTokens: true})
		change(m)
		return table.Load(m)
	}
	require.Empty(t, load(levels.RealTimeTokens, func(*trivetpb.APIToken) {}))
	require.Contains(t, load(levels.RealTimeTokens-1, func(*trivetpb.APIToken) {}), "higher feature level")
	require.NotEmpty(t, load(levels.RealTimeTokens, func(m *trivetpb.APIToken) { m.DeadlineMs = 0 }))
	require.NotEmpty(t, load(levels.RealTimeTokens, func(m *trivetpb.APIToken) { m.RealMs = MaxUnixMS + 1 }))
	info, err := VerifySnapshot(bytes.NewReader(snapshotOf(t, s).Bytes()))
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(info.APITokens(), TokenHasRealDeadline))
}
