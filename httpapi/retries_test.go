package httpapi

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// handovers is a server with a pool of one partition, and a held lock.
type handovers struct {
	*door
	node      *soloNode
	instances int
	// owner and lock are the current tokens.
	owner, lock uint64
}

func newHandovers(t *testing.T) *handovers {
	h := &handovers{node: newSoloNode()}
	_, err := h.node.apply(nil, &trivetpb.Settings{Level: store.Level, HistoryMs: 60_000, HistoryRevisions: 1000})
	require.NoError(t, err)
	h.door = openDoor(t, h.node, Config{})
	require.Equal(t, 201, h.do("PUT", "/v1/pools/b", `{"partitions":1}`).status)
	var lock struct{ Token uint64 }
	require.NoError(t, json.Unmarshal([]byte(h.do("POST", "/v1/locks/l", "").body), &lock))
	h.lock = lock.Token
	h.move()
	return h
}

// move replaces the partition's owner, and returns the former owner's token.
func (h *handovers) move() (former uint64) {
	h.instances++
	former, h.owner = h.owner, h.join(fmt.Sprint("i", h.instances), `{"address":"h:1"}`, 201).Partitions[0].Token
	return former
}

// guardedWrite is one way to send a write of an owner. N stands for a parameter, OWNER and LOCK for the tokens.
type guardedWrite struct {
	name, path, body string
	headers          []string
}

const (
	ownerHeader = "Trivet-Owner: b/0=OWNER"
	ownerField  = `"guard":[{"pool":"b","partition":0,"token":OWNER}]`
)

var guardedWrites = []guardedWrite{
	{"own route", "/v1/kv/n?add=N", "", []string{ownerHeader}},
	{"txn", "/v1/txn", `{"then":[{"op":"add","key":"n","delta":N}],` + ownerField + `}`, nil},
	{"batch of one", "/v1/batch", `{"ops":[{"op":"add","key":"n","delta":N,` + ownerField + `}]}`, nil},
	{"batch of one, header", "/v1/batch", `{"ops":[{"op":"add","key":"n","delta":N}]}`, []string{ownerHeader}},
	{"batch, header", "/v1/batch", `{"ops":[{"op":"add","key":"m","delta":1},{"op":"add","key":"n","delta":N}]}`, []string{ownerHeader}},
	{"batch", "/v1/batch", `{"ops":[{"op":"add","key":"m","delta":1,` + ownerField + `},{"op":"add","key":"n","delta":N,` + ownerField + `}]}`, nil},
	{"with a lock", "/v1/kv/n?add=N", "", []string{ownerHeader, "Trivet-Guard: l=LOCK"}},
	{"lease", "/v1/leases", `{"ttl":"Nh"}`, []string{ownerHeader}},
}

func (h *handovers) send(w guardedWrite, n int, owner uint64) response {
	fill := strings.NewReplacer("OWNER", fmt.Sprint(owner), "LOCK", fmt.Sprint(h.lock), "N", fmt.Sprint(n)).Replace
	headers := []string{"Idempotency-Key: k"}
	for _, header := range w.headers {
		headers = append(headers, fill(header))
	}
	return h.do("POST", fill(w.path), fill(w.body), headers...)
}

// effects returns the counter, plus the number of leases that were granted on request.
func (h *handovers) effects() (n int) {
	item, _, _ := h.node.data.Get([]byte("n"))
	fmt.Sscan(string(item.Value), &n)
	leases, _ := h.node.data.Leases(0, 100)
	return n + len(leases) - 2 // the lock and the instance have one each
}

// requireReplayOf checks that a retry got the first attempt's result, that nothing more was applied, and that the
// key is refused for a different request.
func (h *handovers) requireReplayOf(first response, w guardedWrite) {
	h.t.Helper()
	retry := h.send(w, 1, h.owner)
	require.Equal(h.t, first.status, retry.status, retry.body)
	if w.path == "/v1/batch" { // the revision at the start of the response is the latest
		require.Equal(h.t, strings.Count(first.body, `"status":200`), strings.Count(retry.body, `"replayed":true`), retry.body)
		require.JSONEq(h.t, first.body, strings.ReplaceAll(retry.body, `"replayed":true,`, ""))
	} else {
		require.Equal(h.t, first.body, retry.body)
		require.Equal(h.t, "true", retry.header.Get("Trivet-Replayed"))
	}
	h.send(w, 2, h.owner).requireProblem(h.t, trivetpb.Code_IDEMPOTENCY_KEY_REUSED)
	require.Equal(h.t, 1, h.effects())
}

func eachGuardedWrite(t *testing.T, f func(*testing.T, *handovers, guardedWrite)) {
	for _, w := range guardedWrites {
		t.Run(w.name, func(t *testing.T) { f(t, newHandovers(t), w) })
	}
}

func TestARetryAtTheNextOwnerGetsTheOriginalResponse(t *testing.T) {
	eachGuardedWrite(t, func(t *testing.T, h *handovers, w guardedWrite) {
		first := h.send(w, 1, h.owner)
		h.move()
		h.move()
		// The retry does not depend on the history.
		require.Equal(t, 200, h.do("POST", "/v1/compact", fmt.Sprintf(`{"revision":%d}`, h.node.data.Revision())).status)
		h.requireReplayOf(first, w)
	})
}

func TestARetryAtTheNextOwnerAppliesAWriteThatWasFencedOff(t *testing.T) {
	eachGuardedWrite(t, func(t *testing.T, h *handovers, w guardedWrite) {
		former := h.move()
		require.Contains(t, h.send(w, 1, former).body, "guard_failed")
		require.Zero(t, h.effects())
		h.requireReplayOf(h.send(w, 1, h.owner), w)
	})
}

// fingerprintAsSent returns the fingerprint of a command of the request, without omitting its ownership guard.
func fingerprintAsSent(t *testing.T, w guardedWrite, c *trivetpb.Command) []byte {
	if w.path != "/v1/batch" {
		return request.Fingerprint(&trivetpb.Command{Command: c.Command, Guards: c.Guards})
	}
	batch, p := request.Batch([]byte(strings.NewReplacer("OWNER", fmt.Sprint(c.Guards[0].Token), "N", "1").Replace(w.body)))
	require.Nil(t, p)
	return request.BatchFingerprint(batch.Ops)
}

// Stored data can have idempotency keys whose fingerprints include the ownership guard.
func TestAWriteThatWasStoredWithItsOwnershipGuardIsNotAppliedAgain(t *testing.T) {
	eachGuardedWrite(t, func(t *testing.T, h *handovers, w guardedWrite) {
		h.node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
			for _, c := range commands {
				if len(c.IdempotencyKey) > 0 {
					c.Fingerprint = fingerprintAsSent(t, w, c)
				}
			}
			return h.node.apply(commands, nil)
		}
		first := h.send(w, 1, h.owner)
		h.node.onPropose = nil
		h.requireReplayOf(first, w)

		h.move()
		h.send(w, 1, h.owner) // the next owner may refuse the retry
		require.Equal(t, 1, h.effects())
	})
}

// A retry may reach a member of another release, which must recognize the fingerprint.
func TestFingerprintsDoNotChange(t *testing.T) {
	golden := map[string]string{
		"own route":            "376a3f1f2b3094695e5dcfcfc337d078",
		"txn":                  "8c5b42f0fa3af7a92f6457f95ed94e4a",
		"batch of one":         "376a3f1f2b3094695e5dcfcfc337d078",
		"batch of one, header": "376a3f1f2b3094695e5dcfcfc337d078",
		"batch, header":        "d6d1b817fa9fb59441b833e7b231f550",
		"batch":                "d6d1b817fa9fb59441b833e7b231f550",
		"with a lock":          "75448deb8e9cc02e35f49357b15a4bf5",
		"lease":                "01de49e3b285d3f70493474a69b759b1",
	}
	eachGuardedWrite(t, func(t *testing.T, h *handovers, w guardedWrite) {
		var sent string
		h.node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
			sent = hex.EncodeToString(commands[0].Fingerprint)
			return h.node.apply(commands, nil)
		}
		h.send(w, 1, h.owner)
		require.Equal(t, golden[w.name], sent)
	})
}

func TestOnlyTheOwnershipGuardMayDifferInARetry(t *testing.T) {
	h := newHandovers(t)
	w := guardedWrite{path: "/v1/kv/n?add=N", headers: []string{ownerHeader, "Trivet-Guard: l=LOCK"}}
	require.Equal(t, 200, h.send(w, 1, h.owner).status)
	h.lock++
	h.send(w, 1, h.owner).requireProblem(t, trivetpb.Code_IDEMPOTENCY_KEY_REUSED)
}

// A balancer sends no Trivet-Owner header while a partition has no owner.
func TestARetryMayGainOrLoseItsOwnershipGuard(t *testing.T) {
	guarded, plain := guardedWrites[0], guardedWrite{path: guardedWrites[0].path}
	for _, order := range [][2]guardedWrite{{guarded, plain}, {plain, guarded}} {
		h := newHandovers(t)
		h.requireReplayOf(h.send(order[0], 1, h.owner), order[1])
	}
}

func TestAMemberThatCannotIdentifyARetryDoesNotReportItAsNotApplied(t *testing.T) {
	h := newHandovers(t)
	require.Equal(t, 200, h.send(guardedWrite{path: guardedWrites[0].path}, 1, 0).status)
	h.node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{}, &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER}
	}
	require.Contains(t, h.send(guardedWrites[0], 1, h.owner).body, `"outcome":"unknown"`)
}
