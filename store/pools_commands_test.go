package store

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

func putPool(name string, partitions uint32) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: &trivetpb.PoolPut{
		Name: []byte(name), Partitions: partitions, TtlMs: 5000, Moves: 4, SettleMs: proto.Uint64(1000), HandoverMs: 3000,
	}}}
}

func deletePool(name string, force bool) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_PoolDelete{PoolDelete: &trivetpb.PoolDelete{Name: []byte(name), Force: force}}}
}

func join(pool, id, address string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: &trivetpb.PoolJoin{
		Pool: []byte(pool), Id: []byte(id), Address: []byte(address), Weight: 1, Zone: []byte("z"),
	}}}
}

func renewal(pool, id, address string, token uint64) *trivetpb.Command {
	c := join(pool, id, address)
	c.GetPoolJoin().Token = token
	return c
}

func drainInstance(pool, id string, token uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_PoolDrain{PoolDrain: &trivetpb.PoolDrain{Pool: []byte(pool), Id: []byte(id), Token: token}}}
}

func leavePool(pool, id string, token uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_PoolLeave{PoolLeave: &trivetpb.PoolLeave{Pool: []byte(pool), Id: []byte(id), Token: token}}}
}

func releaseAll(pool string, owned ...OwnershipInfo) *trivetpb.Command {
	c := &trivetpb.PoolRelease{Pool: []byte(pool)}
	for _, o := range owned {
		c.Partitions, c.Tokens = append(c.Partitions, uint32(o.Partition)), append(c.Tokens, o.Token)
	}
	return &trivetpb.Command{Command: &trivetpb.Command_PoolRelease{PoolRelease: c}}
}

func owning(c *trivetpb.Command, pool string, partition uint32, token uint64) *trivetpb.Command {
	c.Guards = append(c.Guards, &trivetpb.Guard{Pool: []byte(pool), Partition: partition, Token: token})
	return c
}

// pooled returns a store with a pool "b" of this many partitions.
func pooled(t testing.TB, partitions uint32) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Pools))
	fine(t, s, 0, putPool("b", partitions))
	return s
}

// shares returns how many partitions each instance owns, as "one=3 two=4".
func shares(s *Store, pool string) string {
	all, _ := s.PoolInstances(pool)
	var words []string
	for _, in := range all {
		words = append(words, fmt.Sprintf("%s=%d", in.ID, in.Partitions))
	}
	return strings.Join(words, " ")
}

// handOver releases requested partitions until there are no more requests, and returns how many moved.
func handOver(t testing.TB, s *Store, pool string) (moved int) {
	t.Helper()
	for range 10_000 {
		all, _ := s.PoolOwnerships(pool)
		var asked []OwnershipInfo
		for _, o := range all {
			if o.Releasing {
				asked = append(asked, o)
			}
		}
		if len(asked) == 0 {
			return moved
		}
		r := fine(t, s, s.ClockMS(), releaseAll(pool, asked...))
		require.EqualValues(t, len(asked), r.GetPool().Released)
		moved += len(asked)
	}
	t.Fatal("the pool never settles")
	return 0
}

func TestPoolRebalancesItsPartitionsAfterTheSettleDelay(t *testing.T) {
	s := pooled(t, 12)
	fine(t, s, 0, join("b", "one", "h:1"))
	require.Equal(t, "one=12", shares(s, "b"), "what nobody owns is given at once")
	fine(t, s, 100, join("b", "two", "h:2"))
	fine(t, s, 200, join("b", "three", "h:3"))
	require.Equal(t, "one=12 three=0 two=0", shares(s, "b"))
	next, ok := s.NextDeadline()
	require.True(t, ok)
	require.EqualValues(t, 1000, next, "a settle after the first who came")
	at(t, s, 999, expire())
	info, _ := s.Pool("b")
	require.Zero(t, info.Releasing)
	at(t, s, 1000, expire())
	info, _ = s.Pool("b")
	require.Equal(t, 4, info.Releasing, "so many move at once")
	require.Equal(t, "one=12 three=0 two=0", shares(s, "b"), "until it is released a partition is its owner's")
	require.Equal(t, 8, handOver(t, s, "b"), "the least for an even balance")
	require.Equal(t, "one=4 three=4 two=4", shares(s, "b"))
	_, ok = s.NextDeadline()
	require.True(t, ok, "the leases")
	restored(t, s)
}

func TestAnOwnerThatDoesNotReleaseLosesThePartition(t *testing.T) {
	s := pooled(t, 2)
	one := fine(t, s, 0, join("b", "one", "h:1")).GetPool()
	fine(t, s, 0, join("b", "two", "h:2"))
	keep := func(clock uint64) {
		fine(t, s, clock, keepAlive(one.Lease), renewal("b", "two", "h:2", one.Token+3))
	}
	at(t, s, 1000, expire())
	_, owned, _ := s.PoolInstance("b", "one")
	require.Len(t, owned, 2)
	asked := owned[0]
	if owned[1].Releasing {
		asked = owned[1]
	}
	require.Equal(t, OwnershipInfo{Partition: asked.Partition, Owner: "one", Token: asked.Token, Releasing: true, RemainingMS: 3000}, asked)
	write := func() *trivetpb.Command {
		return owning(opCommand(putOp("cart", "1")), "b", uint32(asked.Partition), asked.Token)
	}
	keep(3999)
	at(t, s, 3999, expire())
	fine(t, s, 3999, write())
	at(t, s, 4000, expire())
	require.Equal(t, "one=1 two=1", shares(s, "b"))
	p := refused(t, s, 4000, trivetpb.Code_GUARD_FAILED, write())
	require.Contains(t, p.Detail, "is owned with token")
	require.Zero(t, fine(t, s, 4000, releaseAll("b", asked)).GetPool().Released, "too late")
}

// An instance that is cut off relies on the handover time that it was given when it joined.
func TestChangedPoolTTLAndHandoverTimeApplyOnlyToNewInstances(t *testing.T) {
	s := pooled(t, 2)
	one := fine(t, s, 0, join("b", "one", "h:1")).GetPool()
	less := putPool("b", 2)
	less.GetPoolPut().TtlMs, less.GetPoolPut().HandoverMs = 1000, 1000
	fine(t, s, 0, less, join("b", "two", "h:2"))
	fine(t, s, 900, renewal("b", "one", "h:1", one.Token), renewal("b", "two", "h:2", s.state.nextToken))
	at(t, s, 1000, expire())
	all, _ := s.PoolInstances("b")
	require.Equal(t, []uint64{5000, 3000, 1000, 1000}, []uint64{all[0].TTLMS, all[0].HandoverMS, all[1].TTLMS, all[1].HandoverMS})
	info, _ := s.Pool("b")
	require.Equal(t, 1, info.Releasing)
	at(t, s, 3999, expire())
	require.Equal(t, "one=2", shares(s, "b"), "it has three seconds, and two was not heard of for one")
}

func TestDrainingInstanceHandsOverPartitions(t *testing.T) {
	s := pooled(t, 8)
	fine(t, s, 0, join("b", "one", "h:1"))
	two := fine(t, s, 0, join("b", "two", "h:2")).GetPool()
	at(t, s, 1000, expire())
	handOver(t, s, "b")
	require.Equal(t, "one=4 two=4", shares(s, "b"))
	state := func(id string) string {
		item, ok, _ := s.Get([]byte("pools/b/instances/" + id))
		require.True(t, ok)
		var in struct{ State string }
		require.NoError(t, json.Unmarshal(item.Value, &in))
		info, _, _ := s.PoolInstance("b", id)
		require.Equal(t, string(info.State), in.State)
		return in.State
	}
	refused(t, s, 1000, trivetpb.Code_POOL_NOT_FOUND, drainInstance("b", "two", 1))
	fine(t, s, 1000, drainInstance("b", "two", two.Token))
	info, _ := s.Pool("b")
	require.Equal(t, []int{1, 4}, []int{info.Draining, info.Releasing}, "all at once")
	require.Equal(t, "draining", state("two"))
	revision := s.Revision()
	fine(t, s, 1000, drainInstance("b", "two", 0))
	require.Equal(t, revision, s.Revision(), "once is enough")
	require.Equal(t, 4, handOver(t, s, "b"))
	require.Equal(t, "one=8 two=0", shares(s, "b"))
	require.Equal(t, "drained", state("two"))

	// The last instance has nobody to hand over to.
	fine(t, s, 1000, drainInstance("b", "one", 0))
	handOver(t, s, "b")
	require.Equal(t, "drained", state("one"))
	info, _ = s.Pool("b")
	require.Zero(t, info.Owned)
	_, owner, ok := s.PoolOwner("b", 3)
	require.True(t, ok)
	require.Empty(t, owner.ID)
	fine(t, s, 1000, leavePool("b", "one", 0), join("b", "three", "h:3"))
	require.Equal(t, "three=8 two=0", shares(s, "b"))
}

func TestExpiredInstanceLosesPartitions(t *testing.T) {
	for name, end := range map[string]func(r *trivetpb.PoolResult) *trivetpb.Command{
		"its lease is over":    func(*trivetpb.PoolResult) *trivetpb.Command { return expire() },
		"its lease is revoked": func(r *trivetpb.PoolResult) *trivetpb.Command { return revoke(r.Lease) },
		"it left":              func(r *trivetpb.PoolResult) *trivetpb.Command { return leavePool("b", "one", r.Token) },
	} {
		t.Run(name, func(t *testing.T) {
			s := pooled(t, 6)
			one := fine(t, s, 0, join("b", "one", "h:1")).GetPool()
			fine(t, s, 100, join("b", "two", "h:2"), opCommand(leasePut("mine", "", one.Lease)))
			_, owned, _ := s.PoolInstance("b", "one")
			before := s.Revision()
			fine(t, s, 5000, end(one))
			require.Equal(t, "two=6", shares(s, "b"))
			// Its keys are deleted at one revision, and the partitions have new owners at the next.
			keys := contents(view(t, s, before+1))
			require.Equal(t, map[string]string{
				"pools/b/settings":      `{"partitions":6,"ttl_ms":5000,"moves":4,"settle_ms":1000,"handover_ms":3000}`,
				"pools/b/instances/two": keys["pools/b/instances/two"],
			}, keys)
			require.Equal(t, before+2, s.Revision())
			refused(t, s, 5000, trivetpb.Code_GUARD_FAILED, owning(opCommand(putOp("k", "")), "b", uint32(owned[0].Partition), owned[0].Token))
			refused(t, s, 5000, trivetpb.Code_POOL_NOT_FOUND, renewal("b", "one", "h:1", one.Token))
			refused(t, s, 5000, trivetpb.Code_LEASE_NOT_FOUND, keepAlive(one.Lease))
		})
	}
}

func TestPoolJoinReplacesTheInstanceAtItsAddressButRefusesADuplicateID(t *testing.T) {
	s := pooled(t, 4)
	one := fine(t, s, 0, join("b", "one", "h:1")).GetPool()
	refused(t, s, 0, trivetpb.Code_POOL_NOT_FOUND, join("other", "one", "h:1"))
	at(t, s, 1000)
	p := refused(t, s, 1000, trivetpb.Code_POOL_CONFLICT, join("b", "one", "h:2"))
	require.Contains(t, p.Detail, `"one" is already registered at h:1 and expires in 4000 ms`)
	refused(t, s, 1000, trivetpb.Code_POOL_CONFLICT, renewal("b", "one", "h:2", one.Token))

	// A process that has restarted has the same address as the earlier one.
	again := fine(t, s, 1000, join("b", "one", "h:1")).GetPool()
	require.Greater(t, again.Token, one.Token)
	require.Equal(t, "one=4", shares(s, "b"))
	p = refused(t, s, 1000, trivetpb.Code_POOL_NOT_FOUND, renewal("b", "one", "h:1", one.Token))
	require.Contains(t, p.Detail, "has replaced")
	fine(t, s, 1000, join("b", "two", "h:1"))
	require.Equal(t, "two=4", shares(s, "b"))
	replacing := join("b", "two", "h:3")
	replacing.GetPoolJoin().Replace = true
	fine(t, s, 1000, join("b", "three", "h:4"), replacing)
	require.Equal(t, "three=2 two=2", shares(s, "b"), "what the old one had went to both who are there by then")
	// An instance with one instance's ID and another's address replaces both.
	replacing = join("b", "two", "h:4")
	replacing.GetPoolJoin().Replace = true
	fine(t, s, 1000, replacing)
	require.Equal(t, "two=4", shares(s, "b"))
	restored(t, s)

	heavy := renewal("b", "two", "h:4", s.state.nextToken-4)
	heavy.GetPoolJoin().Weight = 3
	fine(t, s, 1500, heavy, join("b", "five", "h:5"))
	at(t, s, 3000, expire())
	handOver(t, s, "b")
	require.Equal(t, "five=1 two=3", shares(s, "b"), "by weight")
}

func TestPoolKeysAreReadOnly(t *testing.T) {
	s := pooled(t, 2)
	fine(t, s, 0, join("b", "one", "h:1"))
	own := "pools/b/instances/one"
	for _, op := range []*trivetpb.Op{
		putOp(own, ""), putOp("pools/b/", ""), addOp("pools/b/x", 1), deleteOp(own), deleteRangeOp("", ""), deleteRangeOp("pools/b/partitions/1", "pools/b/q"),
		txnOp(putOp("other", ""), putOp(own, "")),
	} {
		p := refused(t, s, 0, trivetpb.Code_POOL_CONFLICT, opCommand(op))
		require.Contains(t, p.Detail, `the pool "b"`)
	}
	for _, op := range []*trivetpb.Op{
		putOp("pools/c/x", ""), putOp("pools/b", ""), putOp("pools/bb/x", ""), putOp("pools/b/followers/h", "1"), deleteRangeOp("pools/b/f", "pools/b/g"), deleteOp("pools/b/none"),
	} {
		fine(t, s, 0, opCommand(op))
	}
	p := refused(t, s, 0, trivetpb.Code_POOL_CONFLICT, putPool("c", 1))
	require.Contains(t, p.Detail, `key "pools/c/x" already exists`)
	refused(t, s, 0, trivetpb.Code_POOL_CONFLICT, putPool("b", 3))
	p = refused(t, s, 0, trivetpb.Code_POOL_CONFLICT, deletePool("b", false))
	require.Contains(t, p.Detail, "has 1 instances")
	fine(t, s, 0, deletePool("b", true))
	refused(t, s, 0, trivetpb.Code_POOL_NOT_FOUND, deletePool("b", true))
	require.Equal(t, map[string]string{"pools/c/x": "", "pools/b": "", "pools/bb/x": ""}, contents(view(t, s, 0)))
	require.Zero(t, s.Stats().Leases)
	fine(t, s, 0, putPool("b", 3))
	restored(t, s)
}

// A pool keeps working when keys have filled the quota.
func TestPoolsWorkInFullStore(t *testing.T) {
	s := pooled(t, 4)
	apply(t, s, settingsEntry(&trivetpb.Settings{QuotaBytes: 1, Level: levels.Pools}))
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(putOp("k", "")))
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, putPool("c", 1))
	fine(t, s, 0, join("b", "one", "h:1"))
	fine(t, s, 0, join("b", "a longer name"[2:8], "h:2"))
	at(t, s, 1000, expire())
	handOver(t, s, "b")
	require.Equal(t, "longer=2 one=2", shares(s, "b"))
}

// TestRestoreKeepsPoolsButDropsTheirInstances: the instances in a backup belong to the old state and are gone.
func TestRestoreKeepsPoolsButDropsTheirInstances(t *testing.T) {
	s := pooled(t, 4)
	one := fine(t, s, 0, join("b", "one", "h:1"), opCommand(putOp("k", "1"))).Revision
	require.NotZero(t, one)
	file := snapshotOf(t, s).Bytes()
	info, err := VerifySnapshot(strings.NewReader(string(file)))
	require.NoError(t, err)
	require.EqualValues(t, 4, info.Format)
	token := s.state.nextToken
	at(t, s, 10, restoreChunk(7, 0, file))
	fine(t, s, 20, restoreCommit(7, uint64(len(file))))
	require.Equal(t, map[string]string{"k": "1", "pools/b/settings": contents(view(t, s, 0))["pools/b/settings"]}, contents(view(t, s, 0)))
	require.Equal(t, "", shares(s, "b"))
	fine(t, s, 20, join("b", "two", "h:1"))
	o, _, _ := s.PoolOwner("b", 0)
	require.Greater(t, o.Token, token)
	require.Equal(t, "two=4", shares(s, "b"))
}

// If two clients change a pool at the same time, each changes only the settings that it names.
func TestPoolPutKeepsOmittedSettings(t *testing.T) {
	s := pooled(t, 12)
	put := func(change func(c *trivetpb.PoolPut)) PoolSettings {
		c := &trivetpb.PoolPut{Name: []byte("b")}
		change(c)
		fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: c}})
		settings, ok := s.PoolSettings("b")
		require.True(t, ok)
		return settings
	}
	require.Equal(t, PoolSettings{Partitions: 12, TTLMS: 9000, Moves: 4, SettleMS: 1000, HandoverMS: 3000}, put(func(c *trivetpb.PoolPut) { c.TtlMs = 9000 }))
	require.Equal(t, PoolSettings{Partitions: 12, TTLMS: 9000, Moves: 7, SettleMS: 0, HandoverMS: 3000}, put(func(c *trivetpb.PoolPut) { c.Moves, c.SettleMs = 7, proto.Uint64(0) }))
	fine(t, s, 0, deletePool("b", false))
	require.Equal(t, pools.Default, put(func(*trivetpb.PoolPut) {}))
}

// One Expire frees a limited number of partitions, however many pools are due.
func TestOneExpireCommandFreesALimitedNumberOfPoolPartitions(t *testing.T) {
	s := New()
	apply(t, s, levelEntry(levels.Pools))
	const pools, partitions = 6, MaxPartitions
	for i := range pools {
		name := fmt.Sprint("p", i)
		put := putPool(name, partitions)
		put.GetPoolPut().HandoverMs = MinHandoverMS
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{put, join(name, "one", "h:1"), drainInstance(name, "one", 0)}})
	}
	for left := pools; left > 0; left -= 2 { // the second one exceeds the limit
		apply(t, s, &trivetpb.Entry{ClockMs: 1000, Commands: []*trivetpb.Command{expire()}})
		owned := 0
		for _, p := range s.Pools() {
			owned += p.Owned
		}
		require.Equal(t, (left-2)*partitions, owned)
	}
}

func TestCreatingAPoolIsRefusedBelowLevelPools(t *testing.T) {
	s := New()
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, putPool("b", 1))
	apply(t, s, levelEntry(levels.Pools))
	fine(t, s, 0, putPool("b", 1))
}

func TestInvalidPoolCommandsAreRejected(t *testing.T) {
	long := strings.Repeat("x", 300)
	for name, change := range map[string]func(c *trivetpb.PoolJoin){
		"the pool's name must be":             func(c *trivetpb.PoolJoin) { c.Pool = []byte("a/b") },
		"the instance's id must be":           func(c *trivetpb.PoolJoin) { c.Id = []byte("a b") },
		"the instance's id must be 1 to 128":  func(c *trivetpb.PoolJoin) { c.Id = []byte(long) },
		"the instance's address must be":      func(c *trivetpb.PoolJoin) { c.Address = []byte("h") },
		"the instance's address must be HOST": func(c *trivetpb.PoolJoin) { c.Address = []byte("fd00::1:80") },
		"of up to 255 bytes":                  func(c *trivetpb.PoolJoin) { c.Address = []byte(long + ":1") },
		"as in 10.0.0.1:8080":                 func(c *trivetpb.PoolJoin) { c.Address = []byte("h:0") },
		"HOST:PORT, as in":                    func(c *trivetpb.PoolJoin) { c.Address = []byte("h:65536") },
		"the weight is 0":                     func(c *trivetpb.PoolJoin) { c.Weight = 0 },
		"the weight is 1000000000":            func(c *trivetpb.PoolJoin) { c.Weight = 1e9 },
		"the zone must be":                    func(c *trivetpb.PoolJoin) { c.Zone = []byte("\"") },
	} {
		c := join("b", "one", "h:1")
		change(c.GetPoolJoin())
		require.ErrorContains(t, CheckCommand(c, Limits{}), name)
	}
	for _, address := range []string{"h:1", "10.0.0.1:65535", "[fd00::1]:80", "[fe80::1%eth0]:80", "b-1.svc_x:8080"} {
		require.Nil(t, CheckCommand(join("b", "127.0.0.1:8080", address), Limits{}))
	}
	guard := func(g *trivetpb.Guard) *trivetpb.Command {
		return &trivetpb.Command{Command: opCommand(putOp("k", "")).Command, Guards: []*trivetpb.Guard{g}}
	}
	require.ErrorContains(t, CheckCommand(guard(&trivetpb.Guard{Pool: []byte("b"), Lock: []byte("l")}), Limits{}), "not both")
	require.ErrorContains(t, CheckCommand(guard(&trivetpb.Guard{Lock: []byte("l"), Partition: 1}), Limits{}), "requires a pool")
}
