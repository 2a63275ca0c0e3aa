package httpapi

import (
	"fmt"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// BenchmarkWhere counts parcels of about 200 bytes with a filter, and compares a where that only narrows with the
// positional options.
func BenchmarkWhere(b *testing.B) {
	const documents = 200_000
	node := newSoloNode()
	srv, err := New(node, Config{})
	require.NoError(b, err)
	defer srv.Close()
	send := func(method, target, body string) {
		w := httptest.NewRecorder()
		srv.ServeHTTP(w, limitsRequest(method, target, body))
		require.Less(b, w.Code, 300, w.Body)
	}
	measure := func(b *testing.B, per float64, unit, method, target, body string) {
		runtime.GC()
		began := processTime()
		for b.Loop() {
			send(method, target, body)
		}
		b.ReportMetric(float64(processTime()-began)/float64(b.N)/per, unit)
	}
	send("PUT", "/v1/indexes/due", `{"prefix":"parcels/","fields":[{"field":"/depot","type":"text"},{"field":"/due","type":"time"}]}`)
	for i := range documents {
		parcel := fmt.Sprintf(`{"depot":"depot-%d","due":"2030-05-%02dT%02d:00:00Z","customer":"customer-%d","labels":["small",%q],`+
			`"address":{"city":"city-%d","zip":"%04d"},"weight":%d,"paid":true,"carrier":"carrier-%d"}`,
			i%50, 1+i%28, i%24, i%9973, []string{"fragile", "cold", "heavy", "dry"}[i%4], i%101, i%7919, i%1000, i%97)
		_, err := node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: putOp(fmt.Sprintf("parcels/%07d", i), parcel)}}}, nil)
		require.NoError(b, err)
	}
	for _, c := range [][2]string{
		{"first field, 2%", `"/depot","op":"==","json":"depot-7"`},
		{"last field, 1%", `"/carrier","op":"==","json":"carrier-7"`},
		{"nested, 1%", `"/address/city","op":"==","json":"city-7"`},
		{"number, 10%", `"/weight","op":"<","json":100`},
		{"contains, 25%", `"/labels","op":"contains","json":"fragile"`},
		{"time, 50%", `"/due","op":"<","target":"time","json":"2030-05-15T00:00:00Z"`},
		{"missing, 100%", `"/note","op":"is_null"`},
	} {
		where := `[{"field":` + c[1] + `}]`
		count := func(kind, method, target, body string) {
			b.Run(kind+"/"+c[0], func(b *testing.B) {
				measure(b, documents, "cpu-ns/document", method, target, body)
			})
		}
		count("unindexed", "GET", "/v1/kv?count_only=true&where="+url.QueryEscape(where), "") // no index covers the whole key space
		count("listing", "GET", "/v1/kv?prefix=parcels/&count_only=true&where="+url.QueryEscape(where), "")
		if !strings.Contains(where, "/depot") {
			count("index", "POST", "/v1/indexes/due/query", `{"count":true,"limit":0,"where":`+where+`}`)
		}
	}
	for name, query := range map[string]string{
		"positional": `"equal":["depot-7"],"end":"2030-05-15T00:00:00Z"`,
		"where":      `"where":[{"field":"/depot","op":"==","json":"depot-7"},{"field":"/due","op":"<","target":"time","json":"2030-05-15T00:00:00Z"}]`,
	} {
		b.Run("narrow/"+name, func(b *testing.B) {
			measure(b, 1, "cpu-ns/op", "POST", "/v1/indexes/due/query", `{"limit":20,`+query+`}`)
		})
	}
}
