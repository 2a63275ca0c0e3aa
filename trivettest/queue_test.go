package trivettest_test

import (
	"context"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

func TestOneJobCausesAtMostOneReceiveProposalPerMemberWithManyWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer cancel()
		do := func(member int, method, path, body string) string {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			cluster.Handler(member).ServeHTTP(w, r)
			return w.Body.String()
		}
		commands := func() int {
			time.Sleep(200 * time.Millisecond)
			n, err := strconv.Atoi(regexp.MustCompile(`(?m)^trivet_applied_commands_total\S* (\d+)`).FindStringSubmatch(do(0, "GET", "/metrics", ""))[1])
			require.NoError(t, err)
			return n
		}
		for member := range 3 { // opens the member's own session
			require.Contains(t, do(member, "POST", "/v1/queues/other/jobs", `{"value":""}`), `"id"`)
		}
		before := commands()
		var received atomic.Int32
		for i := range 200 {
			workers.Go(func() {
				if strings.Contains(do(i%3, "POST", "/v1/queues/q/receive", `{"wait":"60s"}`), "receipt") {
					received.Add(1)
				}
			})
		}
		require.Equal(t, before, commands(), "idle workers propose nothing")
		do(0, "POST", "/v1/queues/q/jobs", `{"value":"job"}`)
		require.LessOrEqual(t, commands()-before, 1+3)
		require.EqualValues(t, 1, received.Load())
	})
}
