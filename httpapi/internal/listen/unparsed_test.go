package listen

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHandlerOutputThatResemblesAnHTTPParseErrorIsNotRewritten(t *testing.T) {
	const fake = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n400 Bad Request"
	client, server := net.Pipe()
	defer client.Close()
	c := &Conn{Conn: server, srv: newServer(Config{}), responding: true}
	go func() {
		_, _ = c.Write([]byte(fake))
		c.Conn.Close()
	}()
	got := make([]byte, len(fake))
	n, _ := client.Read(got)
	require.Equal(t, fake, string(got[:n]))
}
