package connect

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// firstListing is a transport that lets a test delay the first streamed listing.
type firstListing struct {
	http.RoundTripper
	// before runs before the request is sent, and during after the first 1,000 bytes of its response.
	before, during func(*http.Request)
	listings       atomic.Int32
}

func (f *firstListing) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v1/kv" || f.listings.Add(1) > 1 {
		return f.RoundTripper.RoundTrip(r)
	}
	f.before(r)
	resp, err := f.RoundTripper.RoundTrip(r)
	if err == nil {
		pause := readerFunc(func([]byte) (int, error) {
			if f.during(r); r.Context().Err() != nil {
				return 0, context.Cause(r.Context())
			}
			return 0, io.EOF
		})
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(io.LimitReader(resp.Body, 1000), pause, resp.Body), resp.Body}
	}
	return resp, err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestAStreamLeavesOnlyAHungMember(t *testing.T) {
	for _, hangs := range []bool{true, false} {
		for _, when := range []string{"before", "during"} {
			t.Run(fmt.Sprintf("hangs=%t/%s", hangs, when), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := trivettest.Start(t, trivettest.InMemory())
					defer cluster.Heal()
					var want, got []string
					puts := cluster.Client().Txn()
					for i := range 100 {
						want = append(want, fmt.Sprintf("k/%03d", i))
						puts.Then(client.OpPut(want[i], nil))
					}
					_, err := puts.Commit(t.Context())
					require.NoError(t, err)

					fault := func(r *http.Request) {
						if !hangs {
							time.Sleep(20 * time.Second)
							return
						}
						for i, endpoint := range cluster.Endpoints() {
							if strings.HasSuffix(endpoint, r.URL.Host) {
								cluster.Pause(i)
							}
						}
						<-r.Context().Done()
					}
					transport := &firstListing{RoundTripper: cluster.Transport(), before: fault, during: func(*http.Request) {}}
					if when == "during" {
						transport.before, transport.during = transport.during, fault
					}
					c, err := client.Open(t.Context(), client.Config{Endpoints: cluster.Endpoints(), Transport: transport, Timeout: 5 * time.Second, DisableDiscovery: true})
					require.NoError(t, err)
					defer c.Close()

					s, began := Stream{Client: c, Prefix: "k/"}, time.Now()
					require.NoError(t, s.Each(t.Context(), func(it StreamedItem) error {
						got = append(got, *it.Key)
						return nil
					}))
					require.Equal(t, want, got)
					require.Equal(t, hangs, transport.listings.Load() > 1)
					if hangs {
						require.Less(t, time.Since(began), 10*time.Second)
					}
				})
			})
		}
	}
}
