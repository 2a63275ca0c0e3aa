package main

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// The first endpoint accepts connections but never responds. Each write command fails over and is applied once.
func TestWritesFailOverFromAHungEndpoint(t *testing.T) {
	hangs, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer hangs.Close() // never accepts, but the kernel still completes handshakes
	cluster := trivettest.Start(t)
	endpoints := "http://" + hangs.Addr().String() + "," + strings.Join(cluster.Endpoints(), ",")
	trivet := func(stdin string, args ...string) string {
		var out, errs bytes.Buffer
		args = append([]string{args[0], "--endpoints", endpoints, "--timeout", "30s"}, args[1:]...)
		require.Zero(t, run(t.Context(), args, strings.NewReader(stdin), &out, &errs), "%v: %s", args, &errs)
		return out.String()
	}
	require.Contains(t, trivet("", "put", "a", "1", "--if-absent"), "created")
	require.Equal(t, "2\n", trivet("", "add", "a"))
	require.Contains(t, trivet(`{"then":[{"op":"add","key":"a","delta":1}]}`, "txn"), `"succeeded":true`)
	it, err := cluster.Client().Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "3", string(it.Value))
	trivet("", "delete", "a")
	_, err = cluster.Client().Get(t.Context(), "a")
	require.ErrorIs(t, err, client.ErrNotFound)
}
