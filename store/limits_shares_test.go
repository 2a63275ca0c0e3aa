package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// The tokens of teams.
const (
	shop = iota + 1
	bank
	viewer
	balancer
)

// teams returns a store with the pool "p", two names that may write everything, and two that may
// only read pools.
func teams(t testing.TB, level uint64) *Store {
	s := New()
	apply(t, s, quotaEntry(level, 4<<20))
	all := []*trivetpb.AccessRule{mayWrite(""), {Kind: access.Locks, Right: access.Write}, {Kind: access.Pools, Right: access.Write}}
	read := &trivetpb.AccessRule{Kind: access.Pools, Right: access.Read}
	fine(t, s, 0, putPool("p", 1), createToken("shop", shop, all...), createToken("bank", bank, all...),
		createToken("viewer", viewer, read), createToken("balancer", balancer, read))
	return s
}

func followerPut(id string, paddingBytes int) *trivetpb.Command {
	return opCommand(ttlPut("pools/p/followers/"+id, `{"revision":1`+strings.Repeat(" ", paddingBytes)+`}`, 9000))
}

// fullShares returns a store in which shop and bank hold some of every resource.
func fullShares(t testing.TB) *Store {
	s := teams(t, Level)
	for _, team := range []int{shop, bank} {
		id := fmt.Sprint(team)
		session := fine(t, s, 0, by(team, openSession(9000, false))).GetSession().Session
		for _, c := range []*trivetpb.Command{
			in(grant(9000), session, 1, 0), under(grant(9000), "key", "grant"), join("p", id, "h:"+id), followerPut(id, 0),
			acquire(id, "", 9000, 0), acquire("l", "", 9000, 9000), acquire("l", "", 9000, 9000),
		} {
			fine(t, s, 0, by(team, c))
		}
	}
	return s
}

func TestOnlyTheTokenNameThatExhaustsAResourceIsRejected(t *testing.T) {
	for r := range ledger.ResourceCount {
		t.Run(ledger.ResourceNames[r], func(t *testing.T) {
			s := fullShares(t)
			sessions := map[int]uint64{}
			for _, team := range []int{shop, bank} {
				sessions[team] = fine(t, s, 0, by(team, openSession(9000, false))).GetSession().Session
			}
			take := func(team int) *trivetpb.Problem {
				c := [ledger.ResourceCount]*trivetpb.Command{
					ledger.SharedSessions: openSession(9000, false), ledger.SharedResultBytes: in(putText("k", ""), sessions[team], 1, 0),
					ledger.SharedKeyedBytes: under(putText("k", ""), "new", "put"), ledger.SharedLeases: grant(9000),
					ledger.SharedLocks: acquire("new", "", 9000, 0), ledger.SharedLockBytes: acquire("new", "", 9000, 0),
					ledger.SharedWaiters: acquire("l", "", 9000, 9000), ledger.SharedInstances: join("p", "new", "h:9"),
				}[r]
				return apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{by(team, c)}})[0].Problem
			}
			held := &s.state.Shares[r]
			held.Add("shop", s.state.Limit(r)-held.Total())
			require.Contains(t, take(shop).GetDetail(), ledger.ResourceNames[r]+` is reached, and token name "shop"`)
			require.Nil(t, take(bank))
			require.Equal(t, []Usage{{Resource: ledger.ResourceNames[r], Name: "shop", Held: held.Held("shop"), Limit: s.state.Limit(r)}}, s.HeavyUsers())
		})
	}
}

func TestTokenNameCanOpenSessionsAfterAnotherHasReachedMaxSessions(t *testing.T) {
	s := teams(t, levels.Fair-1)
	open := func(team, n int) *trivetpb.Problem {
		return apply(t, s, &trivetpb.Entry{Commands: slices.Repeat([]*trivetpb.Command{by(team, openSession(9000, false))}, n)})[n-1].Problem
	}
	require.Nil(t, open(shop, ledger.MaxSessions))
	require.Equal(t, "too many sessions are open (100000)", open(bank, 1).GetDetail())
	apply(t, s, levelEntry(levels.Fair))
	require.Nil(t, open(bank, 1))
	require.NoError(t, s.Restore(snapshotOf(t, s)))
	require.NotNil(t, open(shop, 1))
	require.Nil(t, open(bank, 1))
}

func TestReleasingOneTokenNamesResourcesKeepsThoseOfOtherNames(t *testing.T) {
	full := fullShares(t)
	s := restored(t, full)
	require.Equal(t, full.state.Shares, s.state.Shares)
	_, err := VerifySnapshot(snapshotOf(t, s))
	require.NoError(t, err)

	require.Len(t, slices.Collect(view(t, s, 0).Releases("shop", false)), 1)
	fine(t, s, 0, slices.Collect(view(t, s, 0).Releases("shop", true))...)
	for r := range ledger.ResourceCount {
		require.Equal(t, r == ledger.SharedKeyedBytes, s.state.Shares[r].Held("shop") != 0, ledger.ResourceNames[r])
		require.Positive(t, s.state.Shares[r].Held("bank"), ledger.ResourceNames[r])
	}
	require.EqualValues(t, 2, s.state.Shares[ledger.SharedLocks].Held("bank"), "its waiter got the lock")
}

func TestIdempotencyKeysAreScopedByTokenName(t *testing.T) {
	add := func(key string) *trivetpb.Command { return under(opCommand(addOp("n", 1)), key, "add") }
	other := func() *trivetpb.Command { return by(bank, under(opCommand(addOp("n", 1)), "old", "other")) }
	s := teams(t, levels.Fair-1)
	fine(t, s, 0, by(shop, add("old")), add("no token"))
	refused(t, s, 0, trivetpb.Code_IDEMPOTENCY_KEY_REUSED, other())
	apply(t, s, levelEntry(levels.Fair))
	fine(t, s, 0, other(), by(shop, add("order")), by(bank, add("order")), by(shop, add("last")))

	file := snapshotOf(t, s).Bytes()
	fromBackup := teams(t, Level)
	fine(t, fromBackup, 0, restoreChunk(1, 0, file), restoreCommit(1, uint64(len(file))))
	for _, s := range []*Store{s, restored(t, s), fromBackup} {
		for i, retry := range []*trivetpb.Command{by(shop, add("old")), by(bank, add("no token")), other(), by(shop, add("order")), by(bank, add("order"))} {
			require.EqualValues(t, i+1, fine(t, s, 0, retry).GetAdd().Value)
		}
		refused(t, s, 0, trivetpb.Code_IDEMPOTENCY_KEY_REUSED, by(bank, under(putText("k", ""), "order", "put")))
		require.True(t, fine(t, s, 0, revokeToken(tokenID(shop)), by(shop, add("last"))).Replayed)
		refused(t, s, 0, trivetpb.Code_IDEMPOTENCY_KEY_REUSED, by(bank, add("last"))) // it may be shop's retry
	}
}

func TestTokenThatReadsAPoolMayWriteOnlyItsOwnFollowerKeys(t *testing.T) {
	const prefix = "pools/p/followers/"
	s := teams(t, levels.Fair-1)
	fine(t, s, 0, by(balancer, followerPut("lb", 0)), by(viewer, putText(prefix+"old", "anything")))
	apply(t, s, quotaEntry(levels.Fair, 4<<20))
	fine(t, s, 0, by(balancer, followerPut("lb", 0)), by(shop, followerPut("writer", 0)), by(viewer, followerPut("own", 40<<10)))
	s = restored(t, s)
	entry, _, _ := s.Get([]byte(prefix + "lb"))
	for _, c := range []*trivetpb.Command{
		followerPut("lb", 0), deleteCommand(prefix + "lb"), deleteCommand(prefix + "writer"), opCommand(txnOp(deleteOp(prefix + "lb"))),
		opCommand(deleteRangeOp(prefix+"a", prefix+"z")), opCommand(touchOp(prefix + "lb")), revoke(entry.Lease), keepAlive(entry.Lease),
		putText(prefix+"new", `{"revision":1}`), opCommand(ttlPut(prefix+"new", "data", 9000)),
		opCommand(addOp(prefix+"new", 1)), opCommand(patchOp(prefix+"own", `{"a":1}`)),
	} {
		refused(t, s, 0, trivetpb.Code_PERMISSION_DENIED, by(viewer, c))
	}
	refused(t, s, 0, trivetpb.Code_POOL_NOT_FOUND, by(viewer, opCommand(ttlPut("pools/none/followers/f", `{"revision":1}`, 9000))))
	refused(t, s, 0, trivetpb.Code_TOO_LARGE, by(viewer, followerPut("second", 40<<10)))
	fine(t, s, 0, by(viewer, followerPut("own", 50<<10)), by(balancer, followerPut("lb", 50<<10)),
		by(viewer, deleteCommand(prefix+"own")), by(shop, deleteCommand(prefix+"lb")))
}

func TestPoolFollowerKeysAreDeletedWithTheLastAPITokenOfTheirOwner(t *testing.T) {
	for _, level := range []uint64{levels.Meter - 1, levels.Meter} {
		s := storeAt(t, level)
		reads := &trivetpb.AccessRule{Kind: access.Pools, Right: access.Read}
		expiring := createToken("lb", 2, reads)
		expiring.GetTokenCreate().TtlMs = 1000
		fine(t, s, 0, putPool("p", 1), createToken("lb", 1, reads), expiring, createToken("other", 3, reads))
		for n, id := range map[int]string{1: "lb", 3: "other"} {
			fine(t, s, 0, by(n, opCommand(ttlPut("pools/p/followers/"+id, `{"revision":1}`, MaxTTLMS))))
		}
		followers := func() uint64 { return view(t, s, 0).Count(PrefixRange([]byte("pools/p/followers/"))) }
		fine(t, s, 0, revokeToken(tokenID(1)))
		require.EqualValues(t, 2, followers(), "a rotation keeps the entry")
		fine(t, s, 1000, expire())
		require.Equal(t, 2-cast.Bit(level >= levels.Meter), followers())
		fine(t, s, 1000, revokeToken(tokenID(3)))
		require.Equal(t, 2-2*cast.Bit(level >= levels.Meter), followers())
	}
}
