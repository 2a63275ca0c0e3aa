package httpapi

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

const acceptStream = "Accept: application/x-ndjson"

func TestAStreamOfSeveralPrefixesHasEachOfTheirKeysOnce(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a/1", "", "a/2", "", "b/1", "", "c/1", "", "c/2", "", "d", "")
	for query, want := range map[string]string{
		"":                        "a/1 a/2 c/1 c/2",
		"&limit=3":                "a/1 a/2 c/1",
		"&limit=1":                "a/1",
		"&after=a/1":              "a/2 c/1 c/2",
		"&after=b":                "c/1 c/2",
		"&after=d":                "",
		"&reverse=true":           "c/2 c/1 a/2 a/1",
		"&reverse=true&after=c/2": "c/1 a/2 a/1",
		"&reverse=true&after=a/2": "a/1",
		"&revision=4":             "a/1 a/2",
	} {
		r := d.do("GET", "/v1/kv?prefixes=c/&prefixes=a/1&prefixes=a/&prefixes=c/&prefixes=%FF"+query, "", acceptStream)
		var keys []string
		for _, match := range regexp.MustCompile(`"key":"(.*?)"`).FindAllStringSubmatch(r.body, -1) {
			keys = append(keys, match[1])
		}
		require.Equal(t, want, strings.Join(keys, " "), query)
		require.Equal(t, fmt.Sprint(len(keys)), r.header.Get("Trivet-Items"), query)
	}
	for _, query := range []string{"&prefixes=", "&prefix=b", "&start=b", "&delimiter=/"} {
		d.do("GET", "/v1/kv?prefixes=a"+query, "", acceptStream).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	}
	d.do("GET", "/v1/kv?prefixes=a"+strings.Repeat("&prefixes=a", 1000), "", acceptStream).requireProblem(t, trivetpb.Code_TOO_LARGE)
	d.do("GET", "/v1/kv?prefixes=a", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("DELETE", "/v1/kv?prefixes=a&all=true", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
}

func TestAStreamNeedsPermissionForEachPrefixAndNoOther(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{RequireToken: true})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "reader", Rules: []*trivetpb.AccessRule{rule(access.Keys, "b/", access.Read), rule(access.Keys, "d/", access.Read)}})
	const permitted = "/v1/kv?prefixes=b/&prefixes=d/"
	require.Equal(t, 200, d.do("GET", permitted, "", acceptStream, token).status)
	for _, other := range []string{"a/", "b", "c/", "e/"} {
		d.do("GET", permitted+"&prefixes="+other, "", acceptStream, token).requireProblem(t, trivetpb.Code_PERMISSION_DENIED)
	}
}

func TestAStreamHasNoOverdueKeyUnderAnyPrefix(t *testing.T) {
	d := newBacklogServer(t)
	for _, key := range []string{"x/1", "y/1"} {
		d.expect("PUT /v1/kv/"+key+"?expires_at="+testDeadline, "v", 201, "")
	}
	d.node.unixMS = testDeadlineMS
	require.Equal(t, "0", d.do("GET", "/v1/kv?prefixes=x/&prefixes=y/", "", acceptStream).header.Get("Trivet-Items"))
}
