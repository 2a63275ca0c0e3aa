package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

type ownedJSON struct {
	Partition                int
	Token                    uint64
	State, Remaining         string
	Owner, Instance, Address string
}

type instanceJSON struct {
	ID, Address, Zone, State, TTL, Handover string
	Weight                                  int
	Token, Lease                            uint64
	Count                                   int `json:"partition_count"`
	Partitions                              []ownedJSON
}

type drainJSON struct {
	ID, State  string
	Partitions int
	WaitingFor []string `json:"waiting_for"`
}

// openPool serves a node that has a pool b.
func openPool(t testing.TB, settings string) *door {
	t.Helper()
	d := openDoor(t, newSoloNode(), Config{})
	r := d.do("PUT", "/v1/pools/b", settings)
	require.Equal(t, 201, r.status, r.body)
	return d
}

// join registers or renews an instance of pool b, and returns it.
func (d *door) join(id, document string, status int) (in instanceJSON) {
	d.t.Helper()
	r := d.do("PUT", "/v1/pools/b/instances/"+id, document)
	require.Equal(d.t, status, r.status, r.body)
	r.decode(d.t, &in)
	return in
}

func (d *door) drain(id, query string) (got drainJSON) {
	d.t.Helper()
	r := d.do("POST", "/v1/pools/b/instances/"+id+"/drain"+query, "")
	require.Equal(d.t, 200, r.status, r.body)
	r.decode(d.t, &got)
	return got
}

// releaseAll releases all partitions of the instance.
func (d *door) releaseAll(id string) {
	d.t.Helper()
	var in instanceJSON
	d.do("GET", "/v1/pools/b/instances/"+id, "").decode(d.t, &in)
	var parts []string
	for _, p := range in.Partitions {
		parts = append(parts, fmt.Sprintf(`{"partition":%d,"token":%d}`, p.Partition, p.Token))
	}
	r := d.do("POST", "/v1/pools/b/release", `{"partitions":[`+strings.Join(parts, ",")+`]}`)
	require.Contains(d.t, r.body, fmt.Sprintf(`"released":%d`, len(parts)))
}

func TestPoolCreateUpdateAndDelete(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	require.Equal(t, `{"revision":1,"pools":[]}`+"\n", d.do("GET", "/v1/pools", "").body)
	const made = `{"name":"b","partitions":256,"ttl":"10s","moves":16,"settle":"1s","handover":"10s","instance_count":0,"draining":0,"owned":0,"releasing":0}`
	r := d.do("PUT", "/v1/pools/b", "", "Idempotency-Key: k")
	require.Equal(t, 201, r.status)
	require.Equal(t, made+"\n", r.body)
	require.Equal(t, "2", r.header.Get("Trivet-Revision"))
	require.Empty(t, r.header.Get("Trivet-Consistency"), "it is a write")

	// Omitted settings are kept.
	r = d.do("PUT", "/v1/pools/b", `{"ttl":"5s","settle":"0s"}`)
	require.Equal(t, 200, r.status)
	require.Contains(t, r.body, `"ttl":"5s","moves":16,"settle":"0s"`)
	r = d.do("PUT", "/v1/pools/b", `{"partitions":256,"moves":4}`)
	require.Contains(t, r.body, `"ttl":"5s","moves":4,"settle":"0s"`)
	p := d.do("PUT", "/v1/pools/b", `{"partitions":255}`).requireProblem(t, trivetpb.Code_POOL_CONFLICT)
	require.Contains(t, p.Detail, "has 256 partitions")
	// A retry is recognized by its content, even after the pool's settings have changed.
	r = d.do("PUT", "/v1/pools/b", "", "Idempotency-Key: k")
	require.Equal(t, 201, r.status)
	require.Equal(t, "true", r.header.Get("Trivet-Replayed"))
	d.do("PUT", "/v1/pools/b", `{"moves":16}`, "Idempotency-Key: k").requireProblem(t, trivetpb.Code_IDEMPOTENCY_KEY_REUSED)

	// A PUT with the current settings writes nothing.
	revision := d.node.data.Revision()
	for _, body := range []string{"", `{"partitions":256,"moves":4}`} {
		require.Contains(t, d.do("PUT", "/v1/pools/b", body).body, `"ttl":"5s","moves":4,"settle":"0s"`)
	}
	require.Equal(t, revision, d.node.data.Revision())

	d.do("PUT", "/v1/pools/a", `{"partitions":1}`)
	r = d.do("GET", "/v1/pools", "")
	require.Regexp(t, `"pools":\[{"name":"a","partitions":1,.*{"name":"b",`, r.body)
	require.Equal(t, "linearizable", r.header.Get("Trivet-Consistency"))
	d.do("PUT", "/v1/kv/pools/b/settings", "x").requireProblem(t, trivetpb.Code_POOL_CONFLICT)

	d.do("PUT", "/v1/pools/a/instances/i", `{"address":"h:1"}`)
	d.do("DELETE", "/v1/pools/a", "").requireProblem(t, trivetpb.Code_POOL_CONFLICT)
	require.Contains(t, d.do("DELETE", "/v1/pools/a?force=true", "").body, `{"deleted":true,"revision":`)
	d.do("DELETE", "/v1/pools/a", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	d.do("GET", "/v1/pools/a", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
}

func TestPoolInstanceOwnsPartitionsFromJoinUntilItLeaves(t *testing.T) {
	d := openPool(t, `{"partitions":2,"ttl":"10s","handover":"4s"}`)
	p := d.do("GET", "/v1/pools/b/owner?partition=1", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	require.Contains(t, p.Detail, "partition 1 has no owner: retry shortly")

	r := d.do("PUT", "/v1/pools/b/instances/10.0.0.1:80", `{"address":"10.0.0.1:80","zone":"a"}`)
	require.Equal(t, 201, r.status, r.body)
	var in instanceJSON
	r.decode(t, &in)
	require.Len(t, in.Partitions, 2, "it has them with the answer")
	require.Equal(t, fmt.Sprintf(`{"id":"10.0.0.1:80","address":"10.0.0.1:80","weight":1,"zone":"a","state":"ready","token":%d,"lease":%d,`+
		`"ttl":"10s","handover":"4s","partition_count":2,"partitions":[{"partition":0,"token":%d,"state":"owned"},{"partition":1,"token":%d,"state":"owned"}]}`+"\n",
		in.Token, in.Lease, in.Partitions[0].Token, in.Partitions[1].Token), r.body)
	got := d.do("GET", "/v1/pools/b/instances/10.0.0.1%3A80", "")
	require.Equal(t, r.body, got.body)
	require.Equal(t, r.header.Get("Trivet-Revision"), got.header.Get("Trivet-Revision"))

	// A key's partition matches HAProxy's crc32,mod(2).
	for key, partition := range map[string]int{"": 0, "a": 1, "carts/ann": int(partitionOf([]byte("carts/ann"), 2))} {
		var own ownedJSON
		d.do("GET", "/v1/pools/b/owner?key="+key, "").decode(t, &own)
		require.Equal(t, ownedJSON{
			Partition: partition, Instance: "10.0.0.1:80", Address: "10.0.0.1:80", State: "owned", Token: in.Partitions[partition].Token,
		}, own)
	}
	require.EqualValues(t, 0xcbf43926%4096, partitionOf([]byte("123456789"), 4096), "the check value of CRC-32")
	p = d.do("GET", "/v1/pools/b/owner?partition=2", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	require.Contains(t, p.Detail, `pool "b" has partitions 0 to 1`)

	// It renews with its token, and keeps what it does not name.
	d.node.advance(t, 9*time.Second)
	token := fmt.Sprintf(`{"token":%d`, in.Token)
	require.Equal(t, 7, d.join("10.0.0.1:80", token+`,"weight":7}`, 200).Weight)
	kept := d.join("10.0.0.1:80", token+`}`, 200)
	require.Equal(t, 7, kept.Weight)
	require.Equal(t, "a", kept.Zone)
	require.Equal(t, in.Partitions, kept.Partitions)
	d.node.advance(t, 9*time.Second)
	require.Equal(t, 200, d.do("PUT", fmt.Sprintf("/v1/leases/%d", in.Lease), "").status)
	require.Contains(t, d.do("GET", fmt.Sprintf("/v1/leases/%d", in.Lease), "").body, `"pool":"b"`)

	// Another address cannot take the ID. The same address can, as after a restart.
	p = d.do("PUT", "/v1/pools/b/instances/10.0.0.1:80", `{"address":"10.0.0.2:80"}`).requireProblem(t, trivetpb.Code_POOL_CONFLICT)
	require.Contains(t, p.Detail, "10.0.0.1:80")
	again := d.join("10.0.0.1:80", `{"address":"10.0.0.1:80"}`, 201)
	require.Greater(t, again.Token, in.Token)
	for _, body := range []string{token + `}`, token + `,"address":"10.0.0.1:80","weight":1,"zone":""}`} {
		d.do("PUT", "/v1/pools/b/instances/10.0.0.1:80", body).requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	}
	moved := d.join("10.0.0.1:80", `{"address":"10.0.0.2:80","replace":true}`, 201)

	// A guarded write succeeds only while the partition is owned with that token.
	guard := func(o ownedJSON) string { return fmt.Sprintf("Trivet-Owner: b/%d=%d", o.Partition, o.Token) }
	require.Equal(t, 201, d.do("PUT", "/v1/kv/k", "1", guard(moved.Partitions[1])).status)
	d.do("PUT", "/v1/kv/k", "1", guard(again.Partitions[1])).requireProblem(t, trivetpb.Code_GUARD_FAILED)
	d.do("DELETE", fmt.Sprintf("/v1/pools/b/instances/10.0.0.1:80?token=%d", again.Token), "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	r = d.do("DELETE", fmt.Sprintf("/v1/pools/b/instances/10.0.0.1:80?token=%d", moved.Token), "")
	require.Contains(t, r.body, `{"left":true,"revision":`)
	d.do("PUT", "/v1/kv/k", "1", guard(moved.Partitions[1])).requireProblem(t, trivetpb.Code_GUARD_FAILED)
	p = d.do("GET", "/v1/pools/b/instances/10.0.0.1:80", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	require.Contains(t, p.Detail, "has no instance")
}

// A replayed join must not report an instance that has left as present.
func TestReplayedPoolJoinFailsIfTheInstanceHasSinceLeft(t *testing.T) {
	d := openPool(t, `{"partitions":2}`)
	const path, body = "/v1/pools/b/instances/i", `{"address":"h:1"}`
	first := d.do("PUT", path, body, "Idempotency-Key: k")
	require.Equal(t, 201, first.status)
	again := d.do("PUT", path, body, "Idempotency-Key: k")
	require.Equal(t, 201, again.status)
	require.Equal(t, first.body, again.body)
	d.join("i", body, 201)
	p := d.do("PUT", path, body, "Idempotency-Key: k").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	require.Equal(t, "unknown", p.Outcome)
	require.Contains(t, p.Detail, "joined, but has already left the pool")
}

func TestPoolResponseShowsInstancesOwnersAndFollowers(t *testing.T) {
	d := openPool(t, `{"partitions":4,"settle":"1s","moves":1,"ttl":"1h"}`)
	a := d.join("a", `{"address":"h:1","weight":2}`, 201)
	b := d.join("b", `{"address":"h:2","zone":"z"}`, 201)
	require.Equal(t, 200, d.do("PUT", "/v1/pools/b/followers/haproxy-1", `{"revision":3}`).status)
	var pool struct {
		Partitions, Moves, Owned, Releasing, Draining int
		InstanceCount                                 int `json:"instance_count"`
		Name, TTL, Settle, Handover                   string
		BalanceIn                                     string `json:"balance_in"`
		Instances                                     []struct {
			instanceJSON
			Remaining        string
			Owned, Releasing int
		}
		Owners    []ownedJSON
		Followers []struct {
			ID       string
			Revision uint64
		}
	}
	r := d.do("GET", "/v1/pools/b", "")
	r.decode(t, &pool)
	require.Equal(t, 2, pool.InstanceCount)
	require.Equal(t, "1s", pool.BalanceIn)
	require.Equal(t, []uint64{a.Token, b.Token}, []uint64{pool.Instances[0].Token, pool.Instances[1].Token})
	require.Equal(t, []int{4, 0}, []int{pool.Instances[0].Owned, pool.Instances[1].Owned})
	require.Equal(t, "1h0m0s", pool.Instances[0].Remaining)
	require.Len(t, pool.Owners, 4)
	require.Equal(t, "a", pool.Owners[3].Owner)
	require.Equal(t, "haproxy-1", pool.Followers[0].ID)
	require.EqualValues(t, 3, pool.Followers[0].Revision)

	d.node.advance(t, time.Second)
	d.node.advance(t, time.Second)
	d.do("GET", "/v1/pools/b", "").decode(t, &pool)
	require.Equal(t, 1, pool.Releasing)
	at := slices.IndexFunc(pool.Owners, func(o ownedJSON) bool { return o.State == "releasing" })
	require.Equal(t, "9s", pool.Owners[at].Remaining)

	r = d.do("GET", "/v1/pools/b/targets", "")
	require.Equal(t, "application/json", r.header.Get("Content-Type"), "Prometheus takes no other")
	require.Equal(t, `[{"targets":["h:1"],"labels":{"__meta_trivet_pool":"b","__meta_trivet_instance":"a","__meta_trivet_zone":"","__meta_trivet_state":"ready"}},`+
		`{"targets":["h:2"],"labels":{"__meta_trivet_pool":"b","__meta_trivet_instance":"b","__meta_trivet_zone":"z","__meta_trivet_state":"ready"}}]`+"\n", r.body)
	require.Equal(t, 200, d.do("DELETE", "/v1/pools/b/followers/haproxy-1", "").status)
	require.Contains(t, d.do("GET", "/v1/pools/b", "").body, `"followers":[]`)
	d.do("PUT", "/v1/pools/none/followers/f", `{"revision":3}`).requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	require.Equal(t, 404, d.do("GET", "/v1/kv/pools/none/followers/f", "").status, "nothing stands in the way of a pool of that name")
}

// A drain ends once the instance has no partitions and all followers have applied that.
func TestInstanceDrainWaitsForPartitionHandoverAndPoolFollowers(t *testing.T) {
	d := openPool(t, `{"partitions":8,"handover":"10m"}`)
	d.join("a", `{"address":"h:1"}`, 201)
	follow := func(revision string) {
		t.Helper()
		require.Equal(t, 200, d.do("PUT", "/v1/pools/b/followers/f", `{"revision":`+revision+`,"ttl":"1h"}`).status)
	}
	follow("1")
	require.Equal(t, drainJSON{"a", "draining", 8, []string{"f"}}, d.drain("a", ""))
	require.Equal(t, drainJSON{"a", "draining", 8, []string{"f"}}, d.drain("a", "?wait=5ms"), "the wait is over")
	d.do("POST", "/v1/pools/b/instances/a/drain?token=1", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
	d.do("POST", "/v1/pools/b/instances/x/drain?wait=1h", "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)

	// Two drain requests wait concurrently, and neither holds a request slot.
	var wg sync.WaitGroup
	ends := make([]drainJSON, 2)
	for i := range ends {
		wg.Go(func() { ends[i] = d.drain("a", "?wait=1h") })
	}
	waiting := func(n int64) {
		t.Helper()
		require.Eventually(t, func() bool { return d.srv.lockWaits.Used() == n && d.srv.inFlight.Used() == 0 }, waitAtMost, waitStep)
	}
	waiting(2)
	d.releaseAll("a")
	status := d.drain("a", "")
	require.Equal(t, drainJSON{"a", "drained", 0, []string{"f"}}, status)
	waiting(2)
	it, _, _ := d.node.data.Get([]byte("pools/b/instances/a"))
	follow(itoa(int(it.ModRevision) - 1))
	waiting(2)
	follow(itoa(int(it.ModRevision)))
	wg.Wait()
	for _, end := range ends {
		require.Equal(t, drainJSON{"a", "drained", 0, []string{}}, end)
	}
	require.Equal(t, ends[0], d.drain("a", "?wait=1h"), "there is nothing to wait for")
}

// A drain ends when its instance leaves, even if the ID is reused.
func TestADrainEndsWhenItsInstanceLeaves(t *testing.T) {
	for name, leave := range map[string]func(d *door){
		"leaves":   func(d *door) { d.do("DELETE", "/v1/pools/b/instances/a", "") },
		"expires":  func(d *door) { d.node.advance(d.t, time.Minute) },
		"replaced": func(d *door) { d.join("a", `{"address":"h:1"}`, 201) },
		"no pool":  func(d *door) { d.do("DELETE", "/v1/pools/b?force=true", "") },
	} {
		t.Run(name, func(t *testing.T) {
			d := openPool(t, `{"partitions":8,"handover":"10m"}`)
			d.join("a", `{"address":"h:1"}`, 201)
			var wg sync.WaitGroup
			var end drainJSON
			wg.Go(func() { end = d.drain("a", "?wait=1h") })
			require.Eventually(t, func() bool {
				in, _, _ := d.node.data.PoolInstance("b", "a")
				return in.State == store.InstanceDraining
			}, waitAtMost, waitStep)
			leave(d)
			wg.Wait()
			require.Equal(t, drainJSON{"a", "left", 0, []string{}}, end)
		})
	}
}

// A waiting request ends with its caller or its member, but the drain continues.
func TestDrainWaitEndsWhenTheClientGoesAwayOrTheMemberStops(t *testing.T) {
	d := openPool(t, `{"partitions":8}`)
	d.join("a", `{"address":"h:1"}`, 201)
	waiting := func(n int64) {
		t.Helper()
		require.Eventually(t, func() bool { return d.srv.lockWaits.Used() == n }, waitAtMost, waitStep)
	}
	c := d.dial()
	c.send("POST /v1/pools/b/instances/a/drain?wait=1h HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
	waiting(1)
	c.Conn.Close()
	waiting(0)

	for i := range 4096 {
		require.True(t, d.srv.lockWaits.Take("", 1), i)
	}
	d.do("POST", "/v1/pools/b/instances/a/drain?wait=1h", "").requireProblem(t, trivetpb.Code_OVERLOADED)
	d.srv.lockWaits.Release("", 4096)

	before := d.node.data.Index()
	c = d.dial()
	c.send("POST /v1/pools/b/instances/a/drain?wait=1h HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
	require.Eventually(t, func() bool { return d.node.data.Index() > before }, waitAtMost, waitStep)
	d.node.stop()
	p := c.receive(http.MethodPost).requireProblem(t, trivetpb.Code_TIMEOUT)
	require.Equal(t, "unknown", p.Outcome)
	require.Contains(t, p.Detail, "the drain continues")
}

// A follower responds from its own state, once it has applied the write.
func TestLaggingMemberAppliesAPoolWriteBeforeResponding(t *testing.T) {
	leader, node := newSoloNode(), newSoloNode()
	var behind [][]*trivetpb.Command // what the leader has applied and the member has not
	node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		behind = append(behind, commands)
		return leader.apply(commands, nil)
	}
	late := false
	node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		if late && o.MinRevision > 0 {
			return raftnode.Proof{}, &trivetpb.Problem{Code: trivetpb.Code_NOT_FRESH}
		}
		for _, commands := range behind {
			_, err := node.apply(commands, nil)
			require.NoError(t, err)
		}
		behind = nil
		return raftnode.Proof{Consistency: o.Consistency}, nil
	}
	d := openDoor(t, node, Config{})
	require.Equal(t, 201, d.do("PUT", "/v1/pools/b", `{"partitions":2}`).status)
	r := d.do("PUT", "/v1/pools/b/instances/a", `{"address":"h:1"}`)
	require.Equal(t, 2, strings.Count(r.body, `"state":"owned"`), r.body)
	require.GreaterOrEqual(t, r.header.Get("Trivet-Revision"), "3")
	require.Equal(t, "draining", d.drain("a", "").State)
	// An applied write is never reported as not applied.
	late = true
	p := d.do("PUT", "/v1/pools/b/instances/b", `{"address":"h:2"}`).requireProblem(t, trivetpb.Code_TIMEOUT)
	require.Equal(t, "unknown", p.Outcome)
	require.Contains(t, p.Detail, "the request was applied")
}

func TestInstanceDrainDoesNotWaitForAProxyBusyWithAnotherInstance(t *testing.T) {
	d := openPool(t, `{"partitions":1,"settle":"1m"}`)
	for i, id := range []string{"owner", "slow", "fast"} {
		d.join(id, fmt.Sprintf(`{"address":"h:%d"}`, i+1), 201)
	}
	d.drain("slow", "")
	d.drain("fast", "")
	report := fmt.Sprintf(`{"revision":1,"applied":%d,"busy":["slow"],"down":[{"instance":"owner","reason":"L4CON"}]}`, d.node.data.Revision())
	require.Equal(t, 200, d.do("PUT", "/v1/pools/b/followers/f", report).status)
	require.Equal(t, []string{"f"}, d.drain("slow", "").WaitingFor)
	require.Empty(t, d.drain("fast", "").WaitingFor)
	require.Contains(t, d.do("GET", "/v1/pools/b", "").body, `"down":[{"instance":"owner","reason":"L4CON"}]`)
}

func TestHeldDrainSurvivesARejoinUntilTheInstanceIsUndrained(t *testing.T) {
	d := openPool(t, `{"partitions":1}`)
	require.Equal(t, "drained", d.join("a", `{"address":"h:1","drained":true}`, 201).State)
	d.drain("a", "?hold=true")
	require.Equal(t, "drained", d.join("a", `{"address":"h:1"}`, 201).State)
	require.Equal(t, 200, d.do("DELETE", "/v1/pools/b/instances/a/drain", "").status)
	require.Contains(t, d.do("GET", "/v1/pools/b/instances/a", "").body, `"state":"ready"`)
	require.Equal(t, 404, d.do("DELETE", "/v1/pools/b/instances/x/drain", "").status)
}

func TestGetPoolFiltersInstancesByIDOrAddress(t *testing.T) {
	d := openPool(t, "")
	d.join("a", `{"address":"h:1"}`, 201)
	d.join("b", `{"address":"h:2"}`, 201)
	for query, want := range map[string]int{"instance=a": 1, "address=h:2": 1, "instance=a&address=h:1": 1, "instance=b&address=h:1": 2, "instance=x&address=h:3": 0} {
		body := d.do("GET", "/v1/pools/b?"+query, "").body
		require.Equal(t, want, strings.Count(body, `"address"`), query)
		require.Contains(t, body, `"owners":[]`)
	}
}
