package httpapi

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

const (
	isBook  = `{"field":"/kind","op":"==","json":"book"}`
	isCheap = `{"field":"/price","op":"<","json":10}`
	isUsed  = `{"field":"/used","op":"==","json":true}`
)

func whereOf(conditions ...string) string { return "[" + strings.Join(conditions, ",") + "]" }

// listWhere returns a request for the items that meet the conditions.
func listWhere(params string, conditions ...string) string {
	return "GET /v1/kv?prefix=items/&where=" + url.QueryEscape(whereOf(conditions...)) + params
}

// newCatalog has 20 books, of which every fourth is used, and an index on their kind and price.
func newCatalog(t *testing.T) dataServer {
	d := newDataServer(t, Config{})
	for i := range 20 {
		d.node.put(t, fmt.Sprintf("items/%02d", i), fmt.Sprintf(`{"kind":"book","price":%d,"used":%t}`, i, i%4 == 0))
	}
	d.expect("PUT /v1/indexes/price", priceIndex, 202, `"state":"ready"`)
	return d
}

func TestAQueryReportsWhatItsConditionsExamined(t *testing.T) {
	d := newCatalog(t)
	const query = "POST /v1/indexes/price/query"
	d.expect(query, `{"limit":2,"where":`+whereOf(isCheap, isBook)+`}`, 200, `items/00…items/01…}],"examined":2,"next":"`)
	d.expect(query, `{"limit":2,"where":`+whereOf(isCheap, isBook, isUsed)+`}`, 200, `items/00…items/04…}],"examined":5,"next":"`)
	counted := `{"count":true,"limit":0,"where":` + whereOf(isCheap, isBook, isUsed) + `}`
	d.expect(query, counted, 200, `"items":[],"count":3,"examined":10}`)
	require.NotContains(t, d.expect(query, `{"equal":["book"]}`, 200, "").body, "examined")

	var page trivetpb.RangePage
	require.NoError(t, page.UnmarshalVT([]byte(d.expect(query, counted, 200, "", "Accept: "+media.Protobuf).body)))
	require.Equal(t, [2]uint64{3, 10}, [2]uint64{page.Count, page.Examined})

	batch := func(q string) string { return `{"ops":[{"op":"query","index":"price","query":` + q + `}]}` }
	d.expect("POST /v1/batch", batch(`{"where":`+whereOf(isUsed)+`}`), 200, `items/16…"examined":20}`)
	d.expect("POST /v1/batch", batch(`{"count":true,"limit":0,"where":`+whereOf(isBook, isCheap)+`}`), 200, `"count":10,"examined":0}`)
	d.expect("POST /v1/batch", batch(counted), 200, `"status":400…send it alone`)
}

func TestAListingWithConditionsHasPagesCountsAndStreams(t *testing.T) {
	d := newCatalog(t)
	d.expect("DELETE /v1/indexes/price", "", 200, "")
	d.node.put(t, "items/04\xff", `{"used":true}`, "items/05", `{"used":true`)
	var first struct{ Next, Last string }
	d.expect(listWhere("&limit=2", isUsed), "", 200, `items/00…items/04…}],"examined":5,"next":"…"last":"items/04"}`).loosely(t, &first)
	d.node.put(t, "items/06", `{"used":true}`)
	d.expect(listWhere("&limit=1&cursor="+first.Next, isUsed), "", 200, `"examined":1,…"last64":"aXRlbXMvMDT/"}`)
	require.NotContains(t, d.expect(listWhere("&cursor="+first.Next, isUsed), "", 200, "items/08").body, "items/06")
	rest := d.expect(listWhere("&keys_only=true&after="+first.Last, isUsed), "", 200, `items/06…items/16…}],"examined":16}`)
	require.NotContains(t, rest.body, "value")
	d.expect(listWhere("&count_only=true", isUsed), "", 200, `"items":[],"count":7,"examined":21}`)

	var page trivetpb.RangePage
	require.NoError(t, page.UnmarshalVT([]byte(d.expect(listWhere("&limit=1&reverse=true&keys_only=true", isUsed), "", 200, "", "Accept: "+media.Protobuf).body)))
	require.Len(t, page.Items, 1)
	require.Empty(t, page.Items[0].Value)
	require.Equal(t, []any{"items/16", "items/16", uint64(4), uint64(0)}, []any{string(page.Items[0].Key), string(page.Last), page.Examined, page.Count})

	for params, lines := range map[string]int{"": 7, "&limit=3": 3, "&after=items/16": 0} {
		stream := d.expect(listWhere(params, isUsed), "", 200, "", "Accept: "+media.NDJSON)
		require.Equal(t, fmt.Sprint(lines), stream.header.Get("Trivet-Items"))
		require.Equal(t, lines, strings.Count(stream.body, "\n"))
		require.Equal(t, lines, strings.Count(stream.body, `used\":true`))
	}
}

func TestAFilteredPageEndsWithItsWorkEvenIfItIsEmpty(t *testing.T) {
	d := newCatalog(t)
	for i := range 9 {
		d.node.put(t, fmt.Sprintf("items/%02d", i), fmt.Sprintf(`{"kind":"book","price":%d,"text":%q}`, i, strings.Repeat("x", 512<<10)))
	}
	var page struct{ Next string }
	d.expect(listWhere("", isUsed), "", 200, `"items":[],"examined":8,"next":…"last":"items/07"`).loosely(t, &page)
	d.expect(listWhere("&cursor="+page.Next, isUsed), "", 200, `items/12…items/16…"examined":12}`)
	d.expect("POST /v1/indexes/price/query", `{"where":`+whereOf(isUsed)+`}`, 200, `"items":[],"examined":8,"next":`).loosely(t, &page)
	d.expect("POST /v1/indexes/price/query", fmt.Sprintf(`{"after":%q,"where":%s}`, page.Next, whereOf(isUsed)), 200, `items/12…items/16…"examined":12}`)
}

func TestInvalidConditionsAreRefusedEverywhere(t *testing.T) {
	d := newCatalog(t)
	for where, why := range map[string]string{
		`[]`: "is empty", `null`: "where", `{}`: "array", whereOf(strings.Repeat(isUsed+",", 12) + isUsed): "maximum of 12",
		`[{"op":"==","json":1}]`:                                                  `field\" is missing`,
		`[{"field":"/a","json":1}]`:                                               `op\" is missing`,
		`[{"field":"/a","op":"=="}]`:                                              `json\" is missing`,
		`[{"field":"/a","op":"like","json":1}]`:                                   "where[0].op: must be ==",
		`[{"field":"/a","op":"==","json":1,"target":"value"}]`:                    "field or time",
		`[{"field":"a","op":"==","json":1}]`:                                      "JSON Pointer",
		`[` + isUsed + `,{"field":"/a","op":"!=","json":null}]`:                   "where[1]: the operand cannot be null",
		`[{"field":"/a","op":"==","json":[1]}]`:                                   "a JSON string",
		`[{"field":"/a","op":"is_null","json":1}]`:                                "no operand",
		`[{"field":"/a","op":"in","json":1}]`:                                     "takes an array",
		`[{"field":"/a","op":"in","json":[1,null]}]`:                              "cannot be null",
		`[{"field":"/a","op":"in","json":[{}]}]`:                                  "a JSON string",
		`[{"field":"/a","op":"in","json":[` + strings.Repeat("1,", 1000) + `1]}]`: "at most 1000",
		`[{"field":"/a","op":"prefix","json":1}]`:                                 "takes a string",
		`[{"field":"/a","op":"<","json":"soon","target":"time"}]`:                 "RFC 3339",
	} {
		d.expect("GET /v1/kv?where="+url.QueryEscape(where), "", 400, why)
		d.expect("POST /v1/indexes/price/query", `{"where":`+where+`}`, 400, why)
		d.expect("POST /v1/txn", `{"if":[{"key":"a","where":`+where+`}],"then":[{"op":"delete","key":"a"}]}`, 400, why)
	}
	for params, why := range map[string]string{"&check=true": "check", "&delimiter=/": "delimiter", "&delimiter=/&usage=true": "usage"} {
		d.expect(listWhere(params, isUsed), "", 400, why)
	}
	for body, why := range map[string]string{
		`{"equal":[],"where":` + whereOf(isBook) + `}`:                                         "cannot be combined",
		`{"check":true,"where":` + whereOf(isCheap) + `}`:                                      "filter cannot have",
		`{"offset":1,"where":` + whereOf(isCheap) + `}`:                                        "filter cannot have",
		`{"where":[{"field":"/price","op":"!=","json":"free"}]}`:                               "must be a number",
		`{"where":[{"field":"/price","op":"prefix","json":"1"}]}`:                              "not a text",
		`{"where":[{"field":"/kind","op":"contains","json":"a"}]}`:                             "not an array",
		`{"where":[{"field":"/kind","op":">","target":"time","json":"2099-01-01T00:00:00Z"}]}`: "its type in the index is text",
		`{"start":"2099-01-01T00:00:00Z","times":[0]}`:                                         "its type in the index is text",
		`{"equal":["book"],"times":[1]}`:                                                       "restricts 1 fields",
	} {
		d.expect("POST /v1/indexes/price/query", body, 400, why)
	}
	for compare, why := range map[string]string{
		`{"prefix":"a","where":` + whereOf(isUsed) + `}`:         "only with key",
		`{"key":"a","op":"==","where":` + whereOf(isUsed) + `}`:  "only with key",
		`{"key":"a","target":"value","op":"prefix","value":"a"}`: "require the target",
	} {
		d.expect("POST /v1/txn", `{"if":[`+compare+`]}`, 400, why)
	}
}

func TestATransactionComparesADocumentWithConditions(t *testing.T) {
	d := newCatalog(t)
	d.node.put(t, "a", `{"tags":["x",2],"name":"ann","at":"2030-01-01T01:00:00+01:00"}`)
	for compare, holds := range map[string]bool{
		`"key":"items/04","where":` + whereOf(isUsed, isCheap):                              true,
		`"key":"items/12","where":` + whereOf(isUsed, isCheap):                              false,
		`"key":"missing","where":[{"field":"/a","op":"is_null"}]`:                           false,
		`"key":"a","where":[{"field":"/a","op":"is_null","json":null}]`:                     true,
		`"key":"a","where":[{"field":"/a","op":"!=","json":1}]`:                             false,
		`"key":"a","target":"field","field":"/a","op":"!=","json":1`:                        true,
		`"key":"a","target":"field","field":"/tags","op":"contains","json":2.0`:             true,
		`"key":"a","target":"field","field":"/name","op":"prefix","json":"an"`:              true,
		`"key":"a","target":"field","field":"/name","op":"in","json":[]`:                    false,
		`"key":"a","target":"time","field":"/at","op":"in","json":["2030-01-01T00:00:00Z"]`: true,
	} {
		for _, then := range []string{`{"op":"get","key":"b"}`, `{"op":"put","key":"b","value":""}`} {
			d.expect("POST /v1/txn", `{"if":[{`+compare+`}],"then":[`+then+`]}`, 200, fmt.Sprintf(`"succeeded":%t`, holds))
		}
	}
}

func TestAScanEndsAtItsDeadlineOrWhenItsClientLeaves(t *testing.T) {
	for name, parts := range map[string][]string{
		"page":        {listWhere("", isUsed)},
		"count":       {listWhere("&count_only=true", isUsed)},
		"stream":      {listWhere("", isUsed), "", "Accept: " + media.NDJSON},
		"query":       {"POST /v1/indexes/price/query", `{"where":` + whereOf(isUsed) + `}`},
		"query count": {"POST /v1/indexes/price/query", `{"count":true,"limit":0,"where":` + whereOf(isUsed) + `}`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newLimitsMember(t)
				m.do("PUT", "/v1/indexes/price", priceIndex)
				m.putAll(1000, "items/%03d", fmt.Sprintf(`{"kind":"book","price":1,"text":%q}`, strings.Repeat("x", 1000)), 0)
				method, target, _ := strings.Cut(parts[0], " ")
				ctx, leave := context.WithCancel(t.Context())
				for _, beforeScan := range []func(){func() { time.Sleep(request.DefaultTimeout + 1) }, leave} {
					m.node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
						beforeScan()
						return raftnode.Proof{Proven: true}, nil
					}
					w := httptest.NewRecorder()
					m.srv.ServeHTTP(w, limitsRequest(method, append([]string{target}, parts[1:]...)...).WithContext(ctx))
					require.Regexp(t, `after \d{3} documents.*"code":"timeout"`, w.Body.String())
				}
			})
		})
	}
}

func TestAFilteredQuerySeesNoOverdueDocumentBeyondItsLimit(t *testing.T) {
	d := newCatalog(t)
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: d.node.WallTime()}, nil
	}
	d.node.unixMS = testDeadlineMS - 1
	d.expect("PUT /v1/kv/items/rare?expires_at="+testDeadline, `{"kind":"book","price":99,"rare":true}`, 201, "")
	const query = `{"limit":1,"where":[{"field":"/rare","op":"==","json":true}]}`
	d.expect("POST /v1/indexes/price/query", query, 200, "items/rare")
	d.node.unixMS = testDeadlineMS
	d.expect("POST /v1/indexes/price/query", query, 200, `"items":[],"examined":20}`)
}

func TestTheLogOfSlowRequestsHasTheExaminedDocumentsButNoCondition(t *testing.T) {
	const where = `[{"field":"/secret-field","op":"==","json":"secret-operand"}]`
	for request, body := range map[string]string{
		"GET /v1/kv?where=" + url.QueryEscape(where): "",
		"POST /v1/indexes/price/query":               `{"where":` + where + `}`,
		"POST /v1/batch":                             `{"ops":[{"op":"query","index":"price","query":{"where":` + where + `}}]}`,
	} {
		node := newCatalog(t).node
		d := dataServer{openDoor(t, node, Config{SlowRequest: time.Nanosecond})}
		d.expect(request, body, 200, "")
		d.shutDown()
		require.Contains(t, d.log.String(), "examined=20")
		require.NotContains(t, d.log.String(), "secret")
	}
}

func TestConditionsNeedPermissionToReadEveryDocumentThatTheyCouldExamine(t *testing.T) {
	d := newCatalog(t)
	token := d.node.withToken(t, 0, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "", access.Read), rule(access.Keys, "items/19", access.None), // which meets no condition
	}})
	where := whereOf(isUsed)
	for _, params := range []string{"", "&count_only=true", "&keys_only=true&limit=1"} {
		d.expect(listWhere(params, isUsed), "", 403, "", token)
	}
	d.expect(listWhere("", isUsed), "", 403, "", token, "Accept: "+media.NDJSON)
	d.expect("GET /v1/kv?prefix=items/0&where="+url.QueryEscape(where), "", 200, `"examined":10`, token)
	d.expect("POST /v1/indexes/price/query", `{"where":`+where+`}`, 403, "", token)
	d.expect("POST /v1/txn", `{"if":[{"key":"items/19","where":`+where+`}]}`, 403, "", token)
	d.expect("POST /v1/txn", `{"if":[{"key":"items/16","where":`+where+`}]}`, 200, `"succeeded":true`, token)
}
