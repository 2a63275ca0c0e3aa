package kvcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
)

// Some line readers, such as Python's str.splitlines, also split at U+2028 and U+2029.
func TestLockAsJSONEscapesLineSeparators(t *testing.T) {
	var out strings.Builder
	lock := client.LockInfo{Name: "a\u2028b", Holder: &client.LockHolder{Owner: "<\u2029>"}}
	require.NoError(t, printLock(&connect.Flags{JSON: true}, &out, nil, lock))
	require.Contains(t, out.String(), `"name":"a\u2028b"`)
	require.Contains(t, out.String(), `"owner":"<\u2029>"`)
}
