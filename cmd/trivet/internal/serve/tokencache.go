package serve

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/access"
	"trivet/internal/atomicfile"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const (
	// tokenCacheFile is the cache's name in the data directory. Losing it is harmless.
	tokenCacheFile     = "token-cache.json"
	tokenCacheInterval = 250 * time.Millisecond
)

// tokenCache implements httpapi.TokenCache.
type tokenCache struct {
	node  *raftnode.Node
	path  string
	log   *slog.Logger
	first []byte      // the hash of the initial admin token, or nil
	saved savedTokens // as read at startup
}

// savedTokens is the content of tokenCacheFile: the tokens as of a log index, by ID.
type savedTokens struct {
	Cluster string                `json:"cluster"`
	Index   uint64                `json:"index"`
	Tokens  map[uint64]savedToken `json:"tokens"`
}

// savedToken omits a token's rules, because the cache never grants access to data.
type savedToken struct {
	Name        string `json:"name"`
	Hash        []byte `json:"hash"`
	Certificate string `json:"certificate,omitempty"`
	Admin       bool   `json:"admin,omitempty"`
	Metrics     bool   `json:"metrics,omitempty"`
	RealMS      uint64 `json:"real_ms,omitempty"`
}

func openTokenCache(node *raftnode.Node, data string, first []byte, log *slog.Logger) *tokenCache {
	c := &tokenCache{node: node, path: filepath.Join(data, tokenCacheFile), log: log, first: first}
	var saved savedTokens
	content, err := os.ReadFile(c.path)
	if err == nil {
		err = json.Unmarshal(content, &saved)
	}
	switch {
	case err == nil && saved.Cluster == node.ClusterID():
		c.saved = saved
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		log.Warn("ignoring the token cache", "file", c.path, "error", err)
	}
	return c
}

// Find returns a cached token, until the store has caught up with the cache or the token is known to have expired.
// Before the bootstrap, while the member has no data, it also returns the initial admin token.
func (c *tokenCache) Find(id uint64) *trivetpb.APIToken {
	if c.node.ClusterID() == "" && c.first != nil && access.IDOf(c.first) == id {
		return &trivetpb.APIToken{Id: id, Name: "admin", Hash: c.first, Admin: true}
	}
	t, ok := c.saved.Tokens[id]
	if !ok || c.superseded() {
		return nil
	}
	found := &trivetpb.APIToken{Id: id, Name: t.Name, Hash: t.Hash, Certificate: t.Certificate, Admin: t.Admin, Metrics: t.Metrics, RealMs: t.RealMS}
	if store.TokenOverdue(found, c.node.WallTime().MajorityMS) {
		return nil
	}
	return found
}

func (c *tokenCache) superseded() bool { return c.node.Store().Index() >= c.saved.Index }

// keep rewrites the file whenever the tokens change, until ctx is done or the member stops.
func (c *tokenCache) keep(ctx context.Context) {
	tick := time.NewTicker(tokenCacheInterval)
	defer tick.Stop()
	warnings := rate.Sometimes{Interval: time.Minute}
	var written *store.APITokens
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-c.node.Done():
			return
		}
		if !c.superseded() {
			continue
		}
		if tokens := c.node.Store().APITokens(); tokens != written && tokens.Ever() {
			if err := c.save(tokens); err != nil {
				warnings.Do(func() { c.log.Warn("cannot write the token cache; retrying", "error", err) })
				continue
			}
			written = tokens
		}
	}
}

func (c *tokenCache) save(tokens *store.APITokens) error {
	saved := savedTokens{Cluster: c.node.ClusterID(), Index: c.node.Store().Stats().Index, Tokens: map[uint64]savedToken{}}
	for t := range tokens.All() {
		if !t.Join {
			saved.Tokens[t.Id] = savedToken{Name: t.Name, Hash: t.Hash, Certificate: t.Certificate, Admin: t.Admin, Metrics: t.Metrics, RealMS: t.RealMs}
		}
	}
	content, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return atomicfile.Write(c.path, content, atomicfile.Options{Mode: 0o600})
}
