package systems

import (
	"context"
	"errors"
	"os/exec"
	"strconv"
	"strings"

	"github.com/redis/rueidis"

	"trivet/bench/internal/load"
	"trivet/jepsen-lite/cluster"
)

// Redis is one server with appendfsync always.
type Redis struct{}

func (Redis) Version(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "redis-server", "--version").Output()
	_, version, _ := strings.Cut(string(out), "v=")
	version, _, _ = strings.Cut(version, " ")
	return version, err
}

type redisCluster struct{ *servers }

func (Redis) Start(ctx context.Context, env Env) (_ Cluster, err error) {
	if env.Secure {
		return nil, errors.ErrUnsupported
	}
	var c redisCluster
	if c.servers, err = newServers(env, cluster.Config{Nodes: 1}); err != nil {
		return nil, err
	}
	c.command = func(int) *exec.Cmd {
		return exec.Command("redis-server", "--port", strconv.Itoa(c.api[0]), "--bind", "127.0.0.1", "--dir", env.Dir,
			"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--loglevel", "warning")
	}
	c.ready = func(context.Context, int) error {
		r, err := c.dial(Options{})
		if err == nil {
			r.Close()
		}
		return err
	}
	return started(c, c.start(ctx, 0))
}

func (c redisCluster) Endpoints() []string { return c.urls("redis") }

// dial opens one connection, on which concurrent commands are pipelined.
func (c redisCluster) dial(o Options) (redisClient, error) {
	r, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{c.address(o, 0)}, DisableCache: true, PipelineMultiplex: -1})
	return redisClient{r}, err
}

func (c redisCluster) Open(_ context.Context, o Options) (Client, error) { return c.dial(o) }

func (c redisCluster) Load(ctx context.Context, keys, valueBytes int) error {
	r, err := c.dial(Options{})
	if err != nil {
		return err
	}
	defer r.Close()
	return loadBatches(keys, 500, func(from, to int) error {
		set := r.B().Mset().KeyValue()
		for i := from; i < to; i++ {
			set = set.KeyValue(load.Key(i), rueidis.BinaryString(load.Value(valueBytes)))
		}
		return r.Do(ctx, set.Build()).Error()
	})
}

type redisClient struct{ rueidis.Client }

func (r redisClient) Put(ctx context.Context, key string, value []byte) error {
	return r.Do(ctx, r.B().Set().Key(key).Value(rueidis.BinaryString(value)).Build()).Error()
}

func (r redisClient) Get(ctx context.Context, key string) ([]byte, error) {
	return r.Do(ctx, r.B().Get().Key(key).Build()).AsBytes()
}
