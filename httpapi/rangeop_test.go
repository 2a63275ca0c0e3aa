package httpapi

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

func TestRangeOpSupportsSortingRevisionFiltersAndPastRevisions(t *testing.T) {
	node := newSoloNode()
	node.put(t, "a", "3", "b", "1", "c", "2", "a", "0") // revisions 2 to 5; b is the oldest then
	d := openDoor(t, node, Config{})
	for fields, want := range map[string]struct {
		keys  string
		count int
		more  bool
	}{
		`"sort":"key"`:                     {"abc", 3, false},
		`"order":"desc"`:                   {"cba", 3, false},
		`"order":"desc","limit":1`:         {"c", 3, true},
		`"sort":"value"`:                   {"abc", 3, false},
		`"sort":"value","revision":4`:      {"bca", 3, false},
		`"sort":"mod_revision"`:            {"bca", 3, false},
		`"sort":"version","order":"desc"`:  {"abc", 3, false},
		`"sort":"create_revision"`:         {"abc", 3, false},
		`"revision":3`:                     {"ab", 2, false},
		`"revision":3,"all":true`:          {"ab", 2, false},
		`"min_mod_revision":4`:             {"ac", 3, false},
		`"max_mod_revision":4`:             {"bc", 3, false},
		`"min_create_revision":3`:          {"bc", 3, false},
		`"max_create_revision":3`:          {"ab", 3, false},
		`"count_only":true,"revision":2`:   {"", 1, false},
		`"min_mod_revision":4,"limit":1`:   {"a", 3, true},
		`"all":true,"sort":"mod_revision"`: {"bca", 3, false},
	} {
		op := `{"op":"range","prefix":"",` + fields + `}`
		for path, body := range map[string]string{"/v1/txn": `{"then":[` + op + `]}`, "/v1/batch": `{"ops":[` + op + `]}`} {
			r := d.do("POST", path, body)
			require.Equal(t, 200, r.status, r.body)
			var got struct {
				Results []struct {
					Items []struct{ Key string }
					Count int
					More  bool
				}
			}
			require.NoError(t, json.Unmarshal([]byte(r.body), &got))
			keys := ""
			for _, it := range got.Results[0].Items {
				keys += it.Key
			}
			require.Equal(t, want.keys, keys, "%s %s", path, fields)
			require.Equal(t, want.count, got.Results[0].Count, "%s %s", path, fields)
			require.Equal(t, want.more, got.Results[0].More, "%s %s", path, fields)
		}
		// The Go client asks for ranges in parts, but these ranges cannot be split.
		req, p := request.Batch([]byte(`{"ops":[` + op + `]}`))
		require.Nil(t, p)
		body, err := req.MarshalVT()
		require.NoError(t, err)
		r := d.do("POST", "/v1/batch", string(body), "Content-Type: application/x-protobuf", "Trivet-Part-Bytes: 262144")
		resp := &trivetpb.BatchResponse{}
		require.NoError(t, resp.UnmarshalVT([]byte(r.body)))
		keys := ""
		for _, it := range resp.Results[0].GetRange().GetItems() {
			keys += string(it.Key)
		}
		require.Equal(t, want.keys, keys, fields)
	}
	ask := func(revision string) response {
		return d.do("POST", "/v1/txn", `{"then":[{"op":"range","prefix":"","revision":`+revision+`}]}`)
	}
	require.Contains(t, ask("9").requireProblem(t, trivetpb.Code_FUTURE_REVISION).Detail, "then[0]: revision 9 is after the current revision, 5")
}
