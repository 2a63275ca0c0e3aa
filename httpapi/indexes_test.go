package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

const (
	priceIndex = `{"prefix":"items/","unique":false,"fields":[{"field":"/kind","type":"text"},{"field":"/price","type":"decimal"}]}`
	emailIndex = `{"prefix":"users/","unique":true,"fields":[{"field":"/email","type":"text","fold":"ascii"}]}`
)

var (
	strictPriceIndex  = strings.Replace(priceIndex, `false`, `false,"strict":true`, 1)
	lenientPriceIndex = strings.Replace(priceIndex, `false`, `false,"strict":false`, 1)
)

func TestADeclarationWithoutStrictCreatesAStrictIndexAndMatchesEitherKind(t *testing.T) {
	const wrong = `{"kind":"book","price":"free"}`
	for first, status := range map[string]int{priceIndex: 409, strictPriceIndex: 409, lenientPriceIndex: 201} {
		d := newDataServer(t, Config{})
		d.expect("PUT /v1/indexes/price", first, 202, `"state":"ready"`)
		d.expect("PUT /v1/indexes/price", priceIndex, 200, `"state":"ready"`)
		d.expect("PUT /v1/indexes/price", first, 200, `"state":"ready"`)
		d.expect("PUT /v1/kv/items/1", wrong, status, "")
	}
}

func TestIndexCanBeBuiltQueriedAndDeleted(t *testing.T) {
	d := newDataServer(t, Config{})
	for i := range 1500 {
		d.node.put(t, fmt.Sprintf("items/%04d", i), fmt.Sprintf(`{"kind":"book","price":%d}`, i))
	}
	d.expect("GET /v1/indexes", "", 200, `{"indexes":[]}`)
	d.expect("PUT /v1/indexes/price", priceIndex, 202, strings.Trim(strictPriceIndex, "{}")+`,"state":"building","scanned":1000,…"documents":1000,"total":1500`)
	d.expect("GET /metrics", "", 200, `trivet_index_build_remaining_keys{index="price"} 500`)
	d.expect("POST /v1/indexes/price/query", "", 409, "index_not_ready")
	d.node.advance(t, time.Second)
	d.expect("PUT /v1/indexes/price", priceIndex, 200, `"state":"ready","entries":1500,"skipped":0`)
	d.expect("PUT /v1/indexes/price", emailIndex, 409, "index_conflict")
	d.expect("GET /v1/indexes", "", 200, `{"indexes":[{"name":"price",`)

	const query = `{"equal":["book"],"start":9.5,"end":"13","reverse":true,"limit":2,"after":%q}`
	var page struct{ Next string }
	d.expect("POST /v1/indexes/price/query?values=json", fmt.Sprintf(query, ""), 200, `"items":[{"key":"items/0012","json":{…items/0011`).loosely(t, &page)
	last := d.expect("POST /v1/indexes/price/query?consistency=stale", fmt.Sprintf(query, page.Next), 200, `"items":[{"key":"items/0010","value":`)
	require.NotContains(t, last.body, "next")
	require.Equal(t, "stale", last.header.Get("Trivet-Consistency"))

	d.expect("POST /v1/indexes/price/query", `{"in":["book","pen"],"start":1000,"offset":499,"count":true}`, 200, `[{"key":"items/1499"…"count":500}`)
	d.expect("POST /v1/indexes/price/query", `{"in":[],"count":true}`, 200, `"items":[],"count":0}`)
	d.expect("POST /v1/indexes/price/query", `{"count":true,"limit":0}`, 200, `"items":[],"count":1500}`)
	d.expect("POST /v1/indexes/price/query", `{"limit":0}`, 400, "0 together with count")
	d.expect("POST /v1/indexes/price/query", `{"in":[`+strings.Repeat(`"",`, 1000)+`""]}`, 400, "maximum of 1000")

	var binary trivetpb.RangePage
	require.NoError(t, binary.UnmarshalVT([]byte(d.expect("POST /v1/indexes/price/query", fmt.Sprintf(query, ""), 200, "", "Accept: "+media.Protobuf).body)))
	require.Equal(t, page.Next, binary.Next)
	require.Len(t, binary.Items, 2)
	require.Equal(t, `{"kind":"book","price":11}`, string(binary.Items[1].Value))

	for _, body := range []string{`{"equal":[1]}`, `{"equal":["a",1,2]}`, `{"after":"!"}`, `{"after":"AAAA"}`, `{"limit":10001}`, `{"offset":-1}`, `{"in":"a"}`} {
		d.expect("POST /v1/indexes/price/query", body, 400, "")
	}
	d.expect("DELETE /v1/indexes/price", "", 200, `{"deleted":true}`)
	d.expect("DELETE /v1/indexes/price", "", 200, `{"deleted":false}`)
	d.expect("GET /v1/indexes/price", "", 404, "not_found")
	d.expect("POST /v1/indexes/price/query", "", 404, "not_found")
}

func TestInvalidIndexDefinitionsAreRejected(t *testing.T) {
	d := newDataServer(t, Config{})
	for body, want := range map[string]string{
		`{"prefix":"a/"}`: "fields is missing",
		`{"fields":[]}`:   "prefix",
		`{"prefix":"a/","fields":[{"field":"/a"}]}`:                    `\"type\" is missing`,
		`{"prefix":"a/","fields":[{"field":"/a","type":"int"}]}`:       "text, decimal",
		`{"prefix":"queues/","fields":[{"field":"/a","type":"text"}]}`: "overlaps",
	} {
		d.expect("PUT /v1/indexes/i", body, 400, want)
	}
}

func TestDuplicatesFailAUniqueIndexBuildAndAreRejectedOnWrite(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.put(t, "users/1", `{"email":"a@x"}`, "users/2", `{"email":"A@x"}`)
	d.expect("PUT /v1/indexes/email", emailIndex, 202, `"state":"failed","error":"`)
	d.expect("GET /metrics", "", 200, `trivet_index_state{index="email",state="failed"} 1`)
	d.expect("GET /v1/indexes/email/report", "", 200, `"duplicates":{"count":1,"items":[{"count":2,"items":[{"key":"users/1"},{"key":"users/2"}]}]}`)
	d.expect("GET /v1/indexes/email/report?limit=1001", "", 400, "limit")
	d.expect("DELETE /v1/kv/users/2", "", 200, "")
	d.expect("DELETE /v1/indexes/email", "", 200, "")
	d.expect("PUT /v1/indexes/email", emailIndex, 202, `"fold":"ascii"}],"state":"ready"`)

	d.expect("PUT /v1/kv/users/2", `{"email":"A@x"}`, 409, `"code":"not_unique"…"index":"email"`)
	d.expect("PUT /v1/kv/users/2", `text`, 409, `"code":"not_indexable"…"index":"email"`)
	d.expect("POST /v1/batch", `{"ops":[{"op":"put","key":"users/2","json":{"email":"a@x"}}]}`, 200, `[{"status":409,…"code":"not_unique"`)
	// Released Go clients retry codes that they do not know.
	p := d.protoBatch([]*trivetpb.Op{putOp("users/2", `{"email":"a@x"}`)})[0].Problem
	require.Equal(t, trivetpb.Code_BAD_REQUEST, p.GetCode())
	require.Equal(t, trivetpb.Code_NOT_UNIQUE, p.GetReason())
}

func TestAStrictIndexRejectsDocumentsWithAWronglyTypedField(t *testing.T) {
	d, strict := newDataServer(t, Config{}), strictPriceIndex
	d.node.put(t, "items/1", `{"kind":"book","price":"free"}`)
	d.expect("PUT /v1/indexes/price", strict, 202, `"strict":true…"state":"failed"…items/1`)
	d.expect("PUT /v1/kv/items/1", `{"kind":"book","price":1}`, 200, "")
	d.expect("PUT /v1/indexes/price", strict, 202, `"state":"ready"`)
	d.expect("PUT /v1/kv/items/1", `{"kind":"book","price":"free"}`, 409, `"code":"not_indexable"…"index":"price"`)
	d.expect("PUT /v1/indexes/price", lenientPriceIndex, 409, "index_conflict")

	d.node.put(t, "items/2", `{"kind":"book","price":1}`, "items/3", `{"kind":"books","price":2}`, "items/4", `{"kind":"box","price":3}`, "items/5", `{}`)
	for bounds, count := range map[string]int{`"prefix":"book"`: 3, `"start_after":"book"`: 2, `"end_at":"book"`: 2, `"prefix":"book","start_after":"book"`: 1} {
		d.expect("POST /v1/indexes/price/query", `{"count":true,`+bounds+`}`, 200, fmt.Sprintf(`"count":%d}`, count))
	}
	d.expect("POST /v1/indexes/price/query", `{"prefix":1}`, 400, "must be a string")
}

func TestReadingAnIndexRequiresReadPermissionOnItsWholePrefix(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/price", priceIndex, 202, "")
	d.expect("PUT /v1/indexes/email", emailIndex, 202, "")
	token := d.node.withToken(t, 0, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "", access.Read), rule(access.Keys, "users/root", access.None),
	}})
	d.expect("GET /v1/indexes/price", "", 200, "", token)
	d.expect("POST /v1/indexes/price/query", "", 200, "", token)
	for _, request := range []string{"GET /v1/indexes/email", "GET /v1/indexes/email/report", "POST /v1/indexes/email/query"} {
		require.NotContains(t, d.expect(request, "", 403, "", token).body, "users/")
	}
}

func TestIndexReportSuggestsTheEachFlagForAnArrayField(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.put(t, "users/1", `{"email":["a@x"]}`)
	d.expect("PUT /v1/indexes/email", emailIndex, 202, "failed")
	d.expect("GET /v1/indexes/email", "", 200, `failed…must be a string…--each…trivet index report email`)
	d.expect("GET /v1/indexes/email/report", "", 200, `must be a string…--each`)
}
