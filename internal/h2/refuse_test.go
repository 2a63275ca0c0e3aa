package h2

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

func TestRefuse(t *testing.T) {
	for _, c := range []struct {
		method   string
		pings    int // before the request
		answered bool
	}{{"GET", 1, true}, {"HEAD", 1, true}, {"GET", refusedBytes / 8, false}} {
		var block, out bytes.Buffer
		in := bytes.NewBufferString(http2.ClientPreface)
		peer := http2.NewFramer(in, nil)
		require.NoError(t, peer.WriteSettings())
		for range c.pings {
			require.NoError(t, peer.WritePing(false, [8]byte{}))
		}
		require.NoError(t, hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: ":method", Value: c.method}))
		require.NoError(t, peer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true}))

		err := Refuse(struct {
			io.Reader
			io.Writer
		}{in, &out}, in.Next(5), []hpack.HeaderField{{Name: ":status", Value: "426"}}, []byte("the body"))
		require.Equal(t, c.answered, err == nil, "%v: %v", c, err)
		require.Equal(t, c.answered && c.method == "GET", bytes.Contains(out.Bytes(), []byte("the body")), c)
	}
}
