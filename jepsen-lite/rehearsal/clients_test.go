package rehearsal

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// keyPrefix is what the manual's service token may write.
const keyPrefix = "carts/"

// background is the group of keys that writeThrough writes.
const background = "background"

// clients write and read through single members, and record what was acknowledged. They write each key
// once, so a write with an unknown outcome cannot change an acknowledged value. They are safe for concurrent use.
type clients struct {
	t           *testing.T
	credentials atomic.Pointer[credentials]
	away        atomic.Bool // suspends the background writes
	lastKey     atomic.Uint64

	mu       sync.Mutex
	values   map[string]string // empty for a key that must be absent
	rewinds  int
	revision uint64 // the highest that was acknowledged, in this cluster or one before it
}

type credentials struct {
	http  *http.Client
	token string
}

func newClients(t *testing.T) *clients {
	c := &clients{t: t, values: map[string]string{}}
	c.use("", "")
	return c
}

// use sets the trusted CA certificates and the API token.
func (c *clients) use(ca, token string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	c.t.Cleanup(transport.CloseIdleConnections)
	c.credentials.Store(&credentials{&http.Client{Transport: transport, Timeout: 15 * time.Second}, strings.TrimSpace(token)})
}

func (c *clients) send(ctx context.Context, method, url, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	with := c.credentials.Load()
	if with.token != "" {
		req.Header.Set("Authorization", "Bearer "+with.token)
	}
	resp, err := with.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return text, err
}

func (c *clients) get(url string, into any) error {
	text, err := c.send(c.t.Context(), http.MethodGet, url, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// put writes a new key in a group. Its value is the key, followed by padding.
func (c *clients) put(ctx context.Context, member, group, padding string) error {
	key := fmt.Sprint(keyPrefix, group, "/", c.lastKey.Add(1))
	c.mu.Lock()
	before := c.revision
	c.mu.Unlock()
	url := member + "/v1/kv/" + key
	if group == background {
		url += "?timeout=1s" // a member that stops without a quorum waits for it
	}
	text, err := c.send(ctx, http.MethodPut, url, key+padding)
	if err != nil {
		return err
	}
	var result struct{ Revision uint64 }
	if err := json.Unmarshal(text, &result); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if result.Revision <= before && !c.t.Failed() {
		c.t.Errorf("%s acknowledged %s at revision %d, after revision %d was acknowledged", member, key, result.Revision, before)
	}
	c.values[key], c.revision = key+padding, max(c.revision, result.Revision)
	return nil
}

// deleteGroup deletes keys that nobody writes any more.
func (c *clients) deleteGroup(member, group string) error {
	prefix := keyPrefix + group + "/"
	c.mu.Lock()
	maps.DeleteFunc(c.values, func(key, _ string) bool { return strings.HasPrefix(key, prefix) })
	c.mu.Unlock()
	_, err := c.send(c.t.Context(), http.MethodDelete, member+"/v1/kv?prefix="+prefix, "")
	return err
}

// writeThrough writes to a member, ready or not, until stop has returned.
func (c *clients) writeThrough(member string) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(200 * time.Millisecond):
			}
			if !c.away.Load() {
				_ = c.put(ctx, member, background, "") // a failed write promises nothing
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (c *clients) acknowledged() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.values)
}

// rewind accepts the loss of the writes since an earlier call of acknowledged. All members must be down.
func (c *clients) rewind(values map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.values = maps.Clone(values)
	c.rewinds++
}

// beginWrite returns the function that records a key whose value is the key itself, unless a rewind may have lost it.
func (c *clients) beginWrite() (acknowledge func(key string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rewinds := c.rewinds
	return func(key string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.rewinds == rewinds {
			c.values[key] = key
		}
	}
}

// readAll returns a member's values by a linearizable read.
func (c *clients) readAll(member string) (map[string]string, error) {
	values := map[string]string{}
	for after := ""; ; {
		var page struct {
			Items []struct{ Key, Value string }
			Next  string
		}
		if err := c.get(member+"/v1/kv?prefix="+keyPrefix+after, &page); err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			values[item.Key], after = item.Value, "&after="+item.Key
		}
		if page.Next == "" {
			return values, nil
		}
	}
}

// expect adds values that were imported or read.
func (c *clients) expect(values map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.values, values)
}
