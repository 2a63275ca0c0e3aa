package blackbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"trivet/client"
)

// BenchmarkSecured compares a member with TLS and tokens to an unsecured one. It alternates between them, so
// that machine load affects both. It reports the median ratio of secured to unsecured.
func BenchmarkSecured(b *testing.B) {
	openRealm, securedRealm := newRealm(b, 1), newSecuredRealm(b, 1)
	cfg := securedRealm.config()
	cfg.Token = securedRealm.token("app")
	clients := []*client.Client{open(b, client.Config{Endpoints: openRealm.endpoints("http")}), open(b, cfg)}
	value := make([]byte, 256)
	for _, c := range clients {
		for i := range benchKeys / 10 {
			if _, err := c.Put(b.Context(), fmt.Sprintf("bench/%08d", i), value); err != nil {
				b.Fatal(err)
			}
		}
	}
	for _, bench := range []struct {
		name string
		do   func(c *client.Client, key string) error
	}{
		{"get", func(c *client.Client, key string) error { _, err := c.Get(b.Context(), key); return err }},
		{"put", func(c *client.Client, key string) error { _, err := c.Put(b.Context(), key, value); return err }},
	} {
		for _, callers := range []int{64, 256} {
			b.Run(fmt.Sprintf("%s/%d", bench.name, callers), func(b *testing.B) {
				calls := max(50*callers, 2000)
				turn := func(c *client.Client) time.Duration {
					began := time.Now()
					var wg sync.WaitGroup
					for range callers {
						wg.Go(func() {
							for range calls / callers {
								if err := bench.do(c, fmt.Sprintf("bench/%08d", rand.IntN(benchKeys/10))); err != nil {
									b.Error(err)
									return
								}
							}
						})
					}
					wg.Wait()
					return time.Since(began)
				}
				var ratios []float64
				for i := 0; b.Loop(); i++ {
					var took [2]time.Duration
					for j := range took { // each goes first half of the time
						at := (i + j) % 2
						took[at] = turn(clients[at])
					}
					ratios = append(ratios, float64(took[0])/float64(took[1]))
				}
				slices.Sort(ratios)
				b.ReportMetric(ratios[len(ratios)/2], "closed/open")
			})
		}
	}
}
