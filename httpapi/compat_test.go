package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// tools/scripts/compat/names passes the released OpenAPI document, and learns which of its names are missing
// today.
func TestDocumentLosesNothing(t *testing.T) {
	path := os.Getenv("RELEASED_OPENAPI")
	if path == "" {
		t.Skip("RELEASED_OPENAPI is not set: tools/scripts/compat/names does")
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	var released, now map[string]any
	require.NoError(t, json.Unmarshal(text, &released))
	require.NoError(t, json.Unmarshal(openAPIDocument, &now))
	before, after := documentNames(released), documentNames(now)
	require.Greater(t, len(before), 100)
	lost, err := os.OpenFile(os.Getenv("LOST"), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	defer lost.Close()
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if !after[name] {
			fmt.Fprintln(lost, "API:", name)
		}
	}
}

// documentNames returns the names that clients depend on: calls, parameters, fields and enum values.
func documentNames(document map[string]any) map[string]bool {
	names := map[string]bool{}
	var walk func(at string, v any)
	walk = func(at string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for _, name := range []string{"name", "$ref"} {
				if text, ok := v[name].(string); ok {
					names[at+" "+text] = true
				}
			}
			for name, member := range v {
				if !slices.Contains([]string{"description", "summary", "example", "examples"}, name) {
					names[at+"/"+name] = true
					walk(at+"/"+name, member)
				}
			}
		case []any:
			for _, member := range v {
				walk(at, member)
				if word, ok := member.(string); ok && strings.HasSuffix(at, "/enum") {
					names[at+" "+word] = true
				}
			}
		}
	}
	walk("", map[string]any{"paths": document["paths"], "components": document["components"]})
	return names
}
