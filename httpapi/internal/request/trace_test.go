package request

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const traceID = "0af7651916cd43dd8448eb211c80319c"

func TestTraceparentHeaderParsing(t *testing.T) {
	for value, want := range map[string]Trace{
		"00-" + traceID + "-b7ad6b7169203331-01":                  {traceID, "b7ad6b7169203331", true},
		"00-" + traceID + "-b7ad6b7169203331-02":                  {traceID, "b7ad6b7169203331", false},
		"01-" + traceID + "-b7ad6b7169203331-0f-more":             {traceID, "b7ad6b7169203331", true},
		"00-" + traceID + "-b7ad6b7169203331-01-more":             {},
		"ff-" + traceID + "-b7ad6b7169203331-01":                  {},
		"00-" + traceID + "-0000000000000000-01":                  {},
		"00-" + strings.ToUpper(traceID) + "-b7ad6b7169203331-01": {},
		"00-" + traceID + "-b7ad6b7169203331-0":                   {},
		"":                                                        {},
	} {
		require.Equal(t, want, ParseTrace(map[string][]string{"Traceparent": {value}}), value)
	}
	require.Zero(t, ParseTrace(map[string][]string{"Traceparent": {"00-" + traceID + "-b7ad6b7169203331-01", "x"}}))
}
