package httpapi

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

type checkedPage struct {
	Items []struct {
		Key         string
		ModRevision uint64 `json:"mod_revision"`
	}
	Prefixes    []string
	Next, Check string
}

func ifUnchanged(checks ...string) (txn string) {
	for _, check := range checks {
		txn += fmt.Sprintf(`,{"unchanged":%q}`, check)
	}
	return `{"if":[` + txn[1:] + `],"then":[{"op":"put","key":"done","value":""}]}`
}

func TestAWriteDependsOnAQuery(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/price", priceIndex, 202, "")
	const query = `{"equal":["book"],"start":10,"end":20,"check":true}`
	var page checkedPage
	d.expect("POST /v1/indexes/price/query", query, 200, `"items":[],"check":"`).loosely(t, &page)
	d.expect("POST /v1/batch", `{"ops":[{"op":"query","index":"price","query":`+query+`}]}`, 200, `"items":[],"check":"`+page.Check)

	d.node.put(t, "items/1", `{"kind":"book","price":20}`, "items/2", `{"kind":"pen","price":15}`)
	d.expect("POST /v1/txn", ifUnchanged(page.Check), 200, `"succeeded":true`)
	d.node.put(t, "items/3", `{"kind":"book","price":10}`)
	d.expect("POST /v1/txn", ifUnchanged(page.Check), 200, `"succeeded":false`)

	for _, check := range []string{`""`, `null`, `"AAAA"`, `"!"`, `"CgFr"`, fmt.Sprintf(`%q,"key":"k"`, page.Check)} {
		d.expect("POST /v1/txn", `{"if":[{"unchanged":`+check+`}]}`, 400, "unchanged")
	}
	d.expect("POST /v1/txn", `{"then":[{"op":"query","index":"price","query":{}}]}`, 400, "unchanged")
}

// The first page's check must fail exactly if that page differs, and all pages together must notice any change.
func TestTheChecksOfAListingCoverItsPagesAndNothingElse(t *testing.T) {
	d, r := newDataServer(t, Config{}), rand.New(rand.NewPCG(12, 2))
	list := func(query string) (page checkedPage) {
		d.expect("GET /v1/kv?prefix=k/&check=true&"+query, "", 200, "").loosely(t, &page)
		return page
	}
	for range 200 {
		query := fmt.Sprintf("reverse=%v&limit=%d", r.IntN(2) == 0, 1+r.IntN(4))
		grouped := r.IntN(3) == 0
		if grouped {
			query += "&delimiter=/"
		}
		first := list(query)
		checks := []string{first.Check}
		for page := first; page.Next != ""; checks = append(checks, page.Check) {
			page = list(query + "&cursor=" + page.Next)
		}
		d.node.put(t, "other", "")
		d.expect("POST /v1/txn", ifUnchanged(checks...), 200, `"succeeded":true`)

		whole, key := list(""), fmt.Sprintf("k/%d%s", r.IntN(5), []string{"", "/a", "/b"}[r.IntN(3)])
		require.Less(t, d.do([]string{"PUT", "DELETE"}[r.IntN(2)], "/v1/kv/"+key, "").status, 300)
		d.expect("POST /v1/txn", ifUnchanged(checks...), 200, fmt.Sprint(`"succeeded":`, slices.Equal(whole.Items, list("").Items)))
		if again := list(query); !grouped && first.Next != "" {
			d.expect("POST /v1/txn", ifUnchanged(first.Check), 200, fmt.Sprint(`"succeeded":`, slices.Equal(first.Items, again.Items) && again.Next != ""))
		}
	}
}

func TestTheCheckOfAListingFailsOnceItHasNoNextPage(t *testing.T) {
	d := newDataServer(t, Config{})
	for query, beyond := range map[string]string{"reverse=false": "k/3", "reverse=true": "k/1", "delimiter=/": "k/3/a"} {
		var page checkedPage
		d.node.put(t, "k/2", "", beyond, "")
		d.expect("GET /v1/kv?prefix=k/&check=true&limit=1&"+query, "", 200, `"next"`).loosely(t, &page)
		d.node.put(t, beyond, "changed")
		d.expect("POST /v1/txn", ifUnchanged(page.Check), 200, `"succeeded":true`)
		require.Less(t, d.do("DELETE", "/v1/kv/"+beyond, "").status, 300)
		d.expect("POST /v1/txn", ifUnchanged(page.Check), 200, `"succeeded":false`)
	}
}

func TestQueriesInABatchSucceedAndFailIndependently(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/price", priceIndex, 202, "")
	d.node.put(t, "items/1", `{"kind":"book","price":1}`, "items/2", `{"kind":"book","price":2}`)
	d.expect("POST /v1/batch?values=json", `{"ops":[
		{"op":"query","index":"missing","query":{}},
		{"op":"query","index":"price","query":{"limit":1,"count":true}},
		{"op":"put","key":"k","value":""},
		{"op":"query","index":"price","query":{"after":"!"}},
		{"op":"get","key":"items/2"},
		{"op":"query","index":"price","query":{"equal":[1]}},
		{"op":"query","index":"price","query":{"equal":["pen"]}}]}`, 200,
		`[{"status":404,…{"status":200,"revision":…"items":[{"key":"items/1","json":{…"count":2,"next":"…{"status":201,…{"status":400,…"key":"items/2"…{"status":400,…"items":[]}]`)
}

// A check has a small result however many keys it covers, so the limit on a batch's data does not bound its work.
func TestABatchChecksALimitedNumberOfKeys(t *testing.T) {
	const documents = 1000
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/price", priceIndex, 202, "")
	for first := 0; first < documents; first += 500 {
		var puts []string
		for i := range 500 {
			puts = append(puts, fmt.Sprintf(`{"op":"put","key":"items/%d","json":{"kind":"book","price":1}}`, first+i))
		}
		d.expect("POST /v1/txn", `{"then":[`+strings.Join(puts, ",")+`]}`, 200, "")
	}
	const checked = `{"op":"query","index":"price","query":{"limit":1,"count":true,"check":true}},`
	const allowed = store.MaxCheckedKeys / documents
	var batch struct{ Results []struct{ Status int } }
	d.expect("POST /v1/batch", `{"ops":[`+strings.Repeat(checked, allowed+1)+`{"op":"query","index":"price","query":{"limit":1}}]}`, 200, "").loosely(t, &batch)
	require.Equal(t, []struct{ Status int }{{200}, {413}, {200}}, batch.Results[allowed-1:])
}

func TestAJobIsReplacedAndDeletedByItsUniqueKey(t *testing.T) {
	d := newDataServer(t, Config{})
	const cancel = `{"then":[{"op":"delete_job","queue":"q","unique":"u"}]}`
	d.expect("POST /v1/txn", cancel, 200, `{"status":200,"deleted":0,"running":false}`)
	require.NotContains(t, d.expect("POST /v1/queues/q/jobs", `{"json":1,"unique":"u","replace":true,"delay":"1h"}`, 201, "").body, "replaced")
	d.expect("POST /v1/queues/q/jobs", `{"json":2,"unique":"u","replace":true}`, 201, `"replaced":true`)
	d.expect("POST /v1/queues/q/receive?values=json", `{"limit":2}`, 200, `"json":2`)
	d.expect("POST /v1/queues/q/jobs", `{"json":3,"unique":"u","replace":true}`, 201, `"running":true`)
	d.expect("POST /v1/txn", cancel, 200, `"deleted":1,"running":true`)
	d.expect("GET /v1/queues/q", "", 200, `"ready":0,"in_flight":1,"delayed":0`)

	d.expect("POST /v1/queues/q/jobs", `{"json":1,"replace":true}`, 400, "unique key")
	d.expect("POST /v1/txn", `{"then":[{"op":"delete_job","queue":"q","unique":"u","id":"1"}]}`, 400, "instead of an ID")
	d.expect("POST /v1/txn", `{"then":[{"op":"delete_job","queue":"q"}]}`, 400, "id is missing")
}

func TestChecksAndReplacementsNeedTheirPermissions(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/price", priceIndex, 202, "")
	d.expect("PUT /v1/indexes/email", emailIndex, 202, "")
	var prices, emails, users checkedPage
	d.expect("POST /v1/indexes/price/query", `{"check":true}`, 200, "").loosely(t, &prices)
	d.expect("POST /v1/indexes/email/query", `{"check":true}`, 200, "").loosely(t, &emails)
	d.expect("GET /v1/kv?prefix=users/&check=true", "", 200, "").loosely(t, &users)
	token := d.node.withToken(t, 0, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "items/", access.Read), rule(access.Keys, "done", access.Write), rule(access.Enqueue, "q", access.Write),
	}})
	d.expect("POST /v1/txn", ifUnchanged(prices.Check), 200, `"succeeded":true`, token)
	d.expect("POST /v1/txn", ifUnchanged(emails.Check), 403, "", token)
	d.expect("POST /v1/txn", ifUnchanged(users.Check), 403, "", token)
	beyond := &trivetpb.Compare{Range: store.PrefixRange([]byte("items/")), Unchanged: &trivetpb.Observation{NextKeys: store.PrefixRange([]byte("users/"))}}
	d.expect("POST /v1/txn", ifUnchanged(beyond.Check()), 403, "", token)
	d.expect("POST /v1/batch", `{"ops":[{"op":"query","index":"email","query":{}},{"op":"query","index":"price","query":{}}]}`, 200, `[{"status":403,…{"status":200,`, token)

	d.expect("POST /v1/queues/q/jobs", `{"json":1,"unique":"u"}`, 201, "", token)
	d.expect("POST /v1/queues/q/jobs", `{"json":1,"unique":"u","replace":true}`, 403, "", token)
	d.expect("POST /v1/txn", `{"then":[{"op":"delete_job","queue":"q","unique":"u"}]}`, 403, "", token)
}

func TestACheckedPageHasNoCountThatItsCheckDoesNotCover(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.put(t, "k/1", "", "k/2", "")
	for _, query := range []string{"limit=1", "limit=5", "delimiter=/"} {
		require.NotContains(t, d.expect("GET /v1/kv?prefix=k/&check=true&"+query, "", 200, `"check"`).body, `"count"`)
	}
	var page checkedPage
	d.expect("GET /v1/kv?prefix=k/&check=true&limit=1", "", 200, "").loosely(t, &page)
	d.expect("GET /v1/kv?prefix=k/&cursor="+page.Next, "", 200, `"count":2`)
	d.expect("GET /v1/kv?prefix=k/&check=true&count_only=true", "", 200, `"count":2`).loosely(t, &page)
	d.node.put(t, "k/3", "")
	d.expect("POST /v1/txn", ifUnchanged(page.Check), 200, `"succeeded":false`)
}
