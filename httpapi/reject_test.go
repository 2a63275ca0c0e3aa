package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

func TestUnauthenticatedRequestIsRejectedBeforeItsBodyArrives(t *testing.T) {
	node := newSoloNode()
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	unknown, _ := access.Secret([32]byte{99})
	for _, disableFastPath := range []bool{false, true} {
		d := openDoor(t, node, Config{RequireToken: true, DisableFastPath: disableFastPath, BodyTimeout: time.Hour})
		for _, authorization := range []string{"", "Authorization: Bearer " + unknown + "\r\n"} {
			for _, upload := range []struct{ framing, body string }{
				{"Content-Length: 1", "x"},
				{"Content-Length: 200000", strings.Repeat("x", 200000)},
				{"Content-Length: 900000", strings.Repeat("x", 900000)},
				{"Transfer-Encoding: chunked", "1\r\nx\r\n0\r\n\r\n"},
			} {
				for target, status := range map[string]int{"/v1/kv/k": 401, "/v1/kv/k?misspelled": 400} {
					c := d.dial()
					c.send(fmt.Sprintf("PUT %s HTTP/1.1\r\nHost: x\r\n%s%s\r\n\r\n", target, authorization, upload.framing))
					require.Equal(t, status, c.receive("PUT").status, upload.framing)
					// A caller that sends everything first is not reset, and can use the connection again.
					c.send(upload.body + "GET /v1/kv HTTP/1.1\r\nHost: x\r\n" + admin + "\r\n\r\n")
					require.Equal(t, 200, c.receive("GET").status, upload.framing)
				}
			}
		}
	}
}

func TestARejectedBodyThatStallsEndsItsConnection(t *testing.T) {
	for _, disableFastPath := range []bool{false, true} {
		d := openDoor(t, newSoloNode(), Config{RequireToken: true, DisableFastPath: disableFastPath, BodyTimeout: time.Millisecond})
		c := d.dial()
		c.send("PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n")
		require.Equal(t, 401, c.receive("PUT").status)
		c.requireClosed()
	}
}
