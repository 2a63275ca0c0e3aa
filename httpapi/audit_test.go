package httpapi

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// dataPaths are the resources whose writes are not administrative.
var dataPaths = []string{"/v1/kv", "/v1/batch", "/v1/txn", "/v1/queues/", "/v1/indexes/{index}/query", "/v1/leases", "/v1/locks/", "/v1/pools/", "/v1/sessions"}

// adminNode returns a node at the newest level, and the header of its admin token.
func adminNode(t *testing.T) (*soloNode, string) {
	node := newSoloNode()
	return node, node.withToken(t, 1, &trivetpb.APIToken{Name: "root", Admin: true})
}

// A new route that writes fails this test until it is listed as data, or shown to leave a record.
func TestEveryAdministrativeWriteIsAudited(t *testing.T) {
	node, admin := adminNode(t)
	node.put(t, "a", "1", "b", "2")
	log := &lockedBuffer{}
	var resources []*resource
	d := openDoor(t, node, Config{RequireToken: true, Authority: newAuthority(t), Audit: slog.New(slog.NewJSONHandler(log, nil))},
		func(s *Server) { resources = s.resources() })
	snapshot := d.do("GET", "/v1/snapshot", "", admin).body
	_, hash := access.Secret([32]byte{2})
	const permissions = `"name":"shop","permissions":\["metrics","write keys \\"shop/\\"","read pool \\"carts\\""\]`
	var recorded []string
	for _, row := range []struct{ route, path, body, object string }{
		{"POST /v1/tokens", "", `{"name":"shop","metrics":true,"ttl":"1h","hash":"` + hex.EncodeToString(hash[:]) +
			`","rules":[{"keys":"shop/","right":"write"},{"pool":"carts","right":"read"}]}`, permissions + `,"ttl":"1h0m0s"`},
		{"POST /v1/tokens", "", `{"name":"web","admin":true,"certificate":"CN=web"}`, `"name":"web","permissions":\["admin"\],"certificate":"CN=web"`},
		{"DELETE /v1/tokens/{id}", "/v1/tokens/" + access.FormatID(access.IDOf(hash[:])), "", permissions},
		{"PUT /v1/indexes/{index}", "/v1/indexes/email", `{"prefix":"users/","unique":true,"fields":[{"field":"/email","type":"text"}]}`,
			`"prefix":"users/","unique":true,"fields":\["/email:text"\],"changed":true`},
		{"DELETE /v1/indexes/{index}", "/v1/indexes/email", "", `"changed":true`},
		{"PUT /v1/quotas", "/v1/quotas?prefix=logs/", `{"limit_bytes":4096,"indexes":true}`, `"prefix":"logs/","limit_bytes":4096,"indexes":true`},
		{"DELETE /v1/quotas", "/v1/quotas?prefix=logs/", "", `"prefix":"logs/","limit_bytes":0`},
		{"POST /v1/free", "", `{"name":"reports","leases":true}`, `"name":"reports","with_leases":true,"sessions":0,"lock_waits":0,"leases":0,"deleted":0`},
		{"POST /v1/compact", "", `{"revision":2}`, `"revision":2`},
		{"POST /v1/join", "", joinDocument(t, "n4"), `"id":"n4","role":"voter"`},
		{"POST /v1/cluster/members", "", `{"id":"n4","peer":"10.0.0.4:7171","role":"replica"}`, `"id":"n4","peer":"10.0.0.4:7171","role":"replica","changed":\w+`},
		{"POST /v1/cluster/members/{id}/promote", "/v1/cluster/members/n4/promote", "", `"changed":\w+`},
		{"POST /v1/cluster/members/{id}/demote", "/v1/cluster/members/n4/demote", "", `"changed":\w+`},
		{"DELETE /v1/cluster/members/{id}", "/v1/cluster/members/n4", "", `"changed":\w+`},
		{"POST /v1/cluster/transfer", "", `{"to":"n2"}`, `"to":"n2","leader":"n2"`},
		{"POST /v1/cluster/finalize", "", "", fmt.Sprintf(`"level":%d`, store.Level)},
		{"POST /v1/advance", "", `{}`, `"revision":\d{16}`},
		{"PUT /v1/snapshot", "", snapshot,
			`"cluster":"\w*","revision":3,"keys":2,"state_hash":"\w{16}","replaced_revision":\d{16},"replaced_keys":2,"new_revision":\d{16}`},
	} {
		recorded = append(recorded, row.route)
		method, path, _ := strings.Cut(row.route, " ")
		if row.path != "" {
			path = row.path
		}
		before := len(log.String())
		r := d.do(method, path, row.body, admin)
		require.Less(t, r.status, 300, "%s: %s", row.route, r.body)
		var record struct {
			Msg, Method, Path, Name string
			Object                  json.RawMessage
		}
		require.NoError(t, json.Unmarshal([]byte(log.String()[before:]), &record), "%s must leave one record", row.route)
		path, _, _ = strings.Cut(path, "?")
		require.Equal(t, []string{"admin", method, path, "root"}, []string{record.Msg, record.Method, record.Path, record.Name})
		require.Regexp(t, `^\{`+row.object+`\}$`, string(record.Object), row.route)
	}
	require.NotContains(t, log.String(), hex.EncodeToString(hash[8:]))

	require.Empty(t, d.log.String(), "the audit log replaces the main log")

	require.NotEmpty(t, resources)
	for _, rs := range resources {
		isData := slices.ContainsFunc(dataPaths, func(prefix string) bool { return strings.HasPrefix(rs.path, prefix) })
		for name, m := range rs.methods {
			if name != http.MethodGet && (!isData || m.needs != needsRule) {
				require.Contains(t, recorded, name+" "+rs.path)
			}
		}
	}
}

func TestAuditRecordsHaveNoSecretsAndNoForgedLines(t *testing.T) {
	node, admin := adminNode(t)
	d := openDoor(t, node, Config{RequireToken: true})
	require.Equal(t, 200, d.do("GET", "/v1/tokens", "", admin).status) // reads belong only in an audit log
	pasted, _ := access.Secret([32]byte{7})
	requests := 0
	for _, text := range []string{pasted, "tvj1." + strings.Repeat("f", 43) + pasted[3:], strings.Repeat("x", 230) + pasted, `x\nlevel=INFO msg=admin \u001b[2J`} {
		for _, r := range [][3]string{
			{"POST", "/v1/tokens", `{"name":"%s"}`},
			{"POST", "/v1/tokens", `{"name":"a","rules":[{"keys":"%s","right":"read"}]}`},
			{"POST", "/v1/tokens", `{"%s":1}`},
			{"POST", "/v1/free", `{"name":"%s"}`},
			{"POST", "/v1/cluster/members", `{"id":"%s","peer":"%[1]s"}`},
			{"PUT", "/v1/indexes/" + pasted, `{"prefix":"%s","fields":[{"field":"/%[1]s","type":"text"}]}`},
		} {
			d.do(r[0], r[1], fmt.Sprintf(r[2], text), admin)
			requests++
		}
	}
	require.Equal(t, requests, strings.Count(d.log.String(), "\n"))
	require.NotContains(t, d.log.String(), "\x1b")
	require.NotContains(t, d.log.String(), pasted[20:24])
}

// A service cannot fill the main log with requests that change nothing, and they do not crowd out changes.
func TestAuditLogRateLimitsOnlyRequestsThatChangeNothing(t *testing.T) {
	node, admin := adminNode(t)
	reader := node.withToken(t, 2, &trivetpb.APIToken{Name: "reader", Rules: []*trivetpb.AccessRule{rule(access.Keys, "", access.Read)}})
	d := openDoor(t, node, Config{RequireToken: true})
	const spec, n = `{"prefix":"users/","fields":[{"field":"/email","type":"text"}]}`, 2 * gate.AuditBurst
	d.do("PUT", "/v1/indexes/email", spec, admin)
	for range n {
		require.Equal(t, 200, d.do("PUT", "/v1/indexes/email", spec, reader).status)
		require.Equal(t, 403, d.do("DELETE", "/v1/indexes/email", "", reader).status)
		require.Equal(t, 200, d.do("PUT", "/v1/quotas?prefix=a/", `{"limit_bytes":1}`, admin).status)
	}
	require.Less(t, strings.Count(d.log.String(), "method=PUT path=/v1/indexes/email"), n)
	require.Less(t, strings.Count(d.log.String(), "method=DELETE"), n)
	require.Equal(t, n, strings.Count(d.log.String(), "object.prefix=a/"))
}

func TestARestoreWithAnUnknownOutcomeIsAudited(t *testing.T) {
	node := newUploads()
	node.onCommit = func(int) *trivetpb.Problem { return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true} }
	node.advance(t, time.Hour) // or the restore waits for a higher level
	d := openDoor(t, node.soloNode, Config{})
	d.do("PUT", "/v1/snapshot", d.do("GET", "/v1/snapshot", "").body).requireProblem(t, trivetpb.Code_TIMEOUT)
	require.Regexp(t, `path=/v1/snapshot .* outcome=unknown .*object.keys=\d+`, d.log.String())
}
