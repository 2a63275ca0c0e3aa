package blackbox

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

func TestRouteServesNoRequestWithAKeyWhileItHasNoOwner(t *testing.T) {
	p := pool(t, open(t, trivettest.Start(t, trivettest.Nodes(1)).Config()), client.PoolSettings{Partitions: 1, Settle: -1})
	in := startRouted(t, p)
	status, _ := in.post(t, "a", "x")
	require.Equal(t, http.StatusOK, status)
	require.NoError(t, in.Leave(t.Context()))
	for _, header := range [][]string{nil, {"Trivet-Routed", "1"}, {"Trivet-Owner", "p/0=1"}} {
		status, _ = in.post(t, "a", "x", header...)
		require.Contains(t, []int{http.StatusServiceUnavailable, http.StatusMisdirectedRequest}, status, header)
	}
	require.EqualValues(t, 1, in.served.Load())
	status, _ = in.post(t, "", "x")
	require.Equal(t, http.StatusOK, status)
}

func TestRouteForwardsRequestsToThePartitionOwner(t *testing.T) {
	cluster := trivettest.Start(t)
	c := open(t, cluster.Config())
	p := pool(t, c, client.PoolSettings{Partitions: 8, Settle: -1, TTL: 30 * time.Second})
	one := startRouted(t, p)
	two := startRouted(t, p)
	keys := partitionKeys(8)
	require.Eventually(t, func() bool {
		info, err := p.Describe(t.Context())
		return err == nil && info.Instances[0].Owned == 4 && info.Releasing == 0
	}, 20*time.Second, time.Millisecond)

	_, text := one.post(t, "", "x")
	require.Equal(t, one.ID()+" -1 1 ", text, "a request without a key is anybody's")
	large := strings.Repeat("x", 1<<20)
	byOwner := map[string]int{}
	for partition, key := range keys {
		var owners []string
		for _, in := range []*routed{one, two} {
			status, text := in.post(t, key, large)
			require.Equal(t, http.StatusOK, status, text)
			fields := strings.Fields(text)
			require.Equal(t, fmt.Sprint(partition, " ", len(large)), strings.Join(fields[1:3], " "))
			require.Equal(t, fields[0] != in.ID(), len(fields) == 4, "it says for whom it was forwarded")
			owners = append(owners, fields[0])
		}
		require.Equal(t, owners[0], owners[1])
		byOwner[owners[0]]++
	}
	require.Equal(t, map[string]int{one.ID(): 4, two.ID(): 4}, byOwner)

	// A short request that was already forwarded is not forwarded again.
	var theirs string
	for _, key := range keys {
		if _, ok := one.Owner(canceled(), key); !ok {
			theirs = key
		}
	}
	owner, err := p.Owner(t.Context(), theirs)
	require.NoError(t, err)
	status, _ := one.post(t, theirs, "x", "Trivet-Routed", fmt.Sprint(owner.Token))
	require.Equal(t, http.StatusMisdirectedRequest, status)

	// If the connection to an owner breaks, the request is resent only if that is safe.
	served := two.served.Load()
	two.breaks.Store(2)
	status, _ = one.post(t, theirs, "x", "Idempotency-Key", "k")
	require.Equal(t, http.StatusOK, status)
	require.EqualValues(t, 3, two.served.Load()-served)
	two.breaks.Store(1)
	status, _ = one.post(t, theirs, "x")
	require.Equal(t, http.StatusBadGateway, status)
	two.breaks.Store(0)

	_, text = one.post(t, theirs, "x", "X-Forwarded-Proto", "https")
	require.True(t, strings.HasSuffix(text, "https"), "what the balancer said of the caller stays: %s", text)

	// A slowly read response arrives completely, even if the partition moves meanwhile.
	const size = 8 << 20
	resp, err := http.Get(fmt.Sprint(one.url, "/?key=", theirs, "&size=", size))
	require.NoError(t, err)
	require.NoError(t, p.Remove(t.Context(), two.ID()))
	require.Eventually(t, func() bool {
		now, err := p.Owner(t.Context(), theirs)
		return err == nil && now.Token != owner.Token
	}, 20*time.Second, time.Millisecond)
	n, err := io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	require.NoError(t, err)
	require.EqualValues(t, size, n)
	balanced := func() bool {
		info, err := p.Describe(t.Context())
		return err == nil && len(info.Instances) == 2 && info.Instances[0].Owned == 4 && info.Releasing == 0
	}
	require.Eventually(t, balanced, 20*time.Second, time.Millisecond, "it is back, as it lives")
	for _, key := range keys {
		if _, ok := one.Owner(canceled(), key); !ok {
			theirs = key
		}
	}

	// An owner hangs until it has lost the partition.
	hangs := make(chan struct{})
	two.hangs.Store(&hangs)
	statuses := make(chan int, 1)
	go func() {
		status, _ := one.post(t, theirs, "x", "Idempotency-Key", "k")
		statuses <- status
	}()
	<-hangs
	two.hangs.Store(nil)
	require.NoError(t, p.Remove(t.Context(), two.ID()))
	require.Equal(t, http.StatusOK, <-statuses)
	require.Eventually(t, balanced, 20*time.Second, time.Millisecond)

	// No request fails while an instance leaves under load.
	var stop atomic.Bool
	var wg sync.WaitGroup
	responded := make(chan struct{}, 1)
	for w := range 4 {
		wg.Go(func() {
			for i := w; !stop.Load(); i++ {
				resp, err := http.Post(one.url+"/?key="+keys[i%8], "text/plain", bytes.NewReader([]byte("x")))
				if err != nil {
					t.Error(err)
					return
				}
				body, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					t.Errorf("status %d: %s", resp.StatusCode, body)
				}
				select {
				case responded <- struct{}{}:
				default:
				}
			}
		})
	}
	<-responded
	require.NoError(t, two.Drain(t.Context()))
	require.NoError(t, two.server.Shutdown(context.Background()))
	require.NoError(t, two.Leave(t.Context()))
	for range 20 {
		<-responded
	}
	stop.Store(true)
	wg.Wait()
}

func TestStreamedBodyReachesTheNewOwnerAfterAHandover(t *testing.T) {
	longtest.Skip(t)
	body := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	// In each of these cases, the partition moves while a request is in transit to the owner.
	for name, move := range map[string]func(t *testing.T, owner *routed){
		"the owner drains": func(t *testing.T, owner *routed) {
			drain := func() { assert.NoError(t, owner.Drain(t.Context())) }
			owner.delay.Store(&drain)
		},
		"the owner is dead": func(t *testing.T, owner *routed) {
			require.NoError(t, owner.server.Close())
			drained := make(chan struct{})
			t.Cleanup(func() { <-drained })
			go func() {
				defer close(drained)
				_ = owner.Drain(t.Context())
			}()
		},
	} {
		for length, reader := range map[string]func() io.Reader{
			"with a length": func() io.Reader { return bytes.NewReader(body) },
			"in chunks":     func() io.Reader { return io.MultiReader(bytes.NewReader(body)) },
		} {
			t.Run(name+", "+length, func(t *testing.T) {
				one, two, key := twoRouted(t)
				requireServedBy := func(owner *routed) {
					t.Helper()
					resp, err := http.Post(one.url+"/?sum&key="+key, "text/plain", reader())
					require.NoError(t, err)
					defer resp.Body.Close()
					text, err := io.ReadAll(resp.Body)
					require.NoError(t, err)
					require.Equal(t, fmt.Sprintf("%s %x", owner.ID(), sha256.Sum256(body)), string(text))
				}
				requireServedBy(two)
				move(t, two)
				requireServedBy(one)
			})
		}
	}
}
