package httpapi_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

// everyWrite is a history with each kind of write: a method, a target, a body and an idempotency key.
// $name is the latest value of that field in the response to a write.
const everyWrite = `
PUT /v1/kv/x?ttl=1h 1
POST /v1/kv/x?touch=true&ttl=24h
POST /v1/kv/x?add=1
PUT /v1/kv/x?ttl=10m&prev=true 5 once
POST /v1/kv/x?touch=true&ttl=2h
PUT /v1/kv/x?ttl=10m&prev=true 5 once
POST /v1/kv/x?touch=true&ttl=3h
POST /v1/kv/x?add=1&max=1
DELETE /v1/kv/x?prev=true
POST /v1/kv/x?add=1&ttl=4h
PUT /v1/kv/x?expires_at=2000-01-02T00:00:00Z {"n":1}
PATCH /v1/kv/x {"n":2}
PUT /v1/kv/x?keep_lease=true {"n":3}
POST /v1/txn {"then":[{"op":"put","key":"x","value":"1","ttl":"5h"},{"op":"get","key":"x"}]}
POST /v1/batch {"ops":[{"op":"add","key":"y","delta":1,"ttl":"6h"},{"op":"add","key":"y","delta":1,"max":1}]}
POST /v1/leases {"ttl":"7h"}
PUT /v1/kv/x?lease=$lease {"n":4}
PUT /v1/leases/$lease
PUT /v1/indexes/x {"prefix":"x","fields":[{"field":"/n","type":"decimal"}]}
POST /v1/indexes/x/query {"equal":[4]}
DELETE /v1/leases/$lease
DELETE /v1/indexes/x
DELETE /v1/kv?prefix=y
POST /v1/locks/x {"ttl":"1h"}
POST /v1/locks/x {"wait":"1ms"}
PUT /v1/locks/x {"token":$token}
DELETE /v1/locks/x?token=$token
POST /v1/sessions {"ttl":"1h"}
PUT /v1/sessions/$session
DELETE /v1/sessions/$session
POST /v1/queues/x/jobs {"value":"a"}
POST /v1/queues/x/pause
POST /v1/queues/x/resume
POST /v1/queues/x/receive {"visibility":"1h"}
POST /v1/queues/x/jobs/$id/extend {"receipt":"$receipt"}
POST /v1/queues/x/jobs/$id/nack {"receipt":"$receipt","dead":true}
POST /v1/queues/x/jobs/$id/retry
POST /v1/queues/x/receive {"visibility":"1h","wait":"1s"}
POST /v1/queues/x/jobs/$id/ack {"receipt":"$receipt"}
PUT /v1/queues/x/retention {"dead":"1h"}
POST /v1/queues/x/jobs {"value":"b","delay":"1h"}
DELETE /v1/queues/x/jobs/$id
PUT /v1/pools/x {"partitions":1,"ttl":"1m","handover":"1m"}
PUT /v1/pools/x/followers/f {"revision":1,"ttl":"1h"}
PUT /v1/pools/x/instances/i {"address":"127.0.0.1:1"}
POST /v1/pools/x/instances/i/drain
POST /v1/pools/x/release {"partitions":[{"partition":0,"token":$token}]}
DELETE /v1/pools/x/instances/i/drain
DELETE /v1/pools/x/followers/f
DELETE /v1/pools/x/instances/i
DELETE /v1/pools/x`

// A follower learns of a commit with the leader's next message. In virtual time, it is therefore behind
// whenever a request follows a write at once.
func TestAResponseIsTheSameThroughEveryMember(t *testing.T) {
	routes, writes := dataRoutes(t), strings.Split(strings.TrimSpace(everyWrite), "\n")
	for name, script := range map[string][]string{"writes": writes, "reads": withReads(writes, routes)} {
		want := replay(t, script, func(int) bool { return false })
		for _, viaFollower := range []func(i int) bool{
			func(i int) bool { return i%2 == 0 },
			func(i int) bool { return i%2 == 1 },
		} {
			for i, got := range replay(t, script, viaFollower) {
				assert.Equal(t, want[i], got, "%s, step %d: %s", name, i, script[i])
			}
		}
		if name == "writes" {
			continue
		}
		for _, route := range routes {
			pattern, succeeded := regexp.MustCompile("^"+pathParameter.ReplaceAllString(route, "[^/]+")+"([? ]|$)"), false
			for i, request := range script {
				succeeded = succeeded || want[i][0] == '2' && pattern.MatchString(request)
			}
			assert.True(t, succeeded, "no successful request of %s: extend everyWrite", route)
		}
	}
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// dataRoutes returns the routes of openapi.json, except those that administer the cluster.
func dataRoutes(t *testing.T) (routes []string) {
	text, err := os.ReadFile("openapi.json")
	require.NoError(t, err)
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	require.NoError(t, json.Unmarshal(text, &doc))
	for path, methods := range doc.Paths {
		for method, raw := range methods {
			var op struct{ Tags []string }
			if json.Unmarshal(raw, &op) == nil && !slices.Contains([]string{"Cluster", "Health", "Tokens"}, op.Tags[0]) {
				routes = append(routes, strings.ToUpper(method)+" "+path)
			}
		}
	}
	slices.Sort(routes)
	return routes
}

// withReads follows each write with all reads of its kind of resource. A write before each read puts the
// follower behind again, which the revision in the response would show.
func withReads(writes, routes []string) (script []string) {
	arguments := strings.NewReplacer("leases/{id}", "leases/$lease", "jobs/{id}", "jobs/$id", "instances/{id}", "instances/i",
		"jobs", "jobs?state=ready", "owner", "owner?key=k", "watch", "watch?initial=true&follow=false")
	kind := regexp.MustCompile(`/v1/\w+`).FindString
	for _, write := range writes {
		script = append(script, write)
		for _, route := range routes {
			method, path, _ := strings.Cut(route, " ")
			if (method == "GET" || method == "HEAD") && kind(strings.Replace(path, "watch", "kv", 1)) == kind(write) {
				script = append(script, pathParameter.ReplaceAllString(arguments.Replace(route), "x"), "PUT /v1/kv/other")
			}
		}
	}
	return script
}

// replay runs a script on a new cluster, and returns the responses.
func replay(t *testing.T, script []string, viaFollower func(step int) bool) (responses []string) {
	captured := regexp.MustCompile(`"(id|lease|token|session|receipt)":"?([^",}]+)`)
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(3), trivettest.InMemory())
		time.Sleep(2 * time.Second)
		leader, transport, fields := cluster.Leader(), cluster.Transport(), map[string]string{}
		for _, endpoint := range cluster.Endpoints() { // a member opens a session for its first write
			response, err := (&http.Client{Transport: transport}).Post(endpoint+"/v1/kv/other?add=1", "", nil)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
		}
		for i, line := range script {
			member, words := leader, append(strings.Fields(os.Expand(line, func(name string) string { return fields[name] })), "", "")
			if viaFollower(i) {
				member = (leader + 1) % 3
			}
			r, err := http.NewRequest(words[0], cluster.Endpoints()[member]+words[1], strings.NewReader(words[2]))
			require.NoError(t, err)
			if words[3] != "" {
				r.Header.Set("Idempotency-Key", words[3])
			}
			response, err := transport.RoundTrip(r)
			require.NoError(t, err)
			body, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			for _, m := range captured.FindAllStringSubmatch(string(body), -1) {
				if r.Method != "GET" {
					fields[m[1]] = m[2]
				}
			}
			text := response.Status + "\n"
			for _, name := range slices.Sorted(maps.Keys(response.Header)) {
				if !slices.Contains([]string{"Date", "Content-Length", "Trivet-Node", "Trivet-Cluster"}, name) {
					text += name + ": " + response.Header.Get(name) + "\n"
				}
			}
			responses = append(responses, withoutChance(text+string(body)))
		}
	})
	return responses
}

var (
	timeLeft = regexp.MustCompile(`(Trivet-Remaining: |_ms":|"(?:remaining|age|for)":")([\d.hms]+)`)
	byID     = regexp.MustCompile(`(\{"(lease|session)":#[^}]*\},?)+`)
	deadline = regexp.MustCompile(`("deadline":"[^"]*:)[\d.]+Z`)
	randomID = regexp.MustCompile(`\b[\da-f]{10,}\b`)
)

// withoutChance rounds times to minutes, and removes random IDs and the order that depends on them.
func withoutChance(response string) string {
	response = deadline.ReplaceAllString(response, "$1")
	response = timeLeft.ReplaceAllStringFunc(response, func(field string) string {
		m := timeLeft.FindStringSubmatch(field)
		d, err := time.ParseDuration(m[2])
		if err != nil {
			d, _ = time.ParseDuration(m[2] + "ms")
		}
		return m[1] + d.Round(time.Minute).String()
	})
	return byID.ReplaceAllStringFunc(randomID.ReplaceAllString(response, "#"), func(list string) string {
		return strings.Join(slices.Sorted(strings.SplitAfterSeq(list+",", "},")), "")
	})
}
