package systems

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"

	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/bench/internal/load"
	"trivet/jepsen-lite/cluster"
)

// Etcd is three members with default settings. The program must call RunIfNode.
type Etcd struct{}

func (Etcd) Version(context.Context) (string, error) { return version.Version, nil }

type etcdCluster struct{ *servers }

func (Etcd) Start(ctx context.Context, env Env) (Cluster, error) {
	if env.Secure {
		return nil, errors.ErrUnsupported
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var c etcdCluster
	if c.servers, err = newServers(env, cluster.Config{Nodes: Members}); err != nil {
		return nil, err
	}
	var initial []string
	for i, port := range c.peer {
		initial = append(initial, c.members[i].ID+"=http://"+c.remote(port))
	}
	c.command = func(i int) *exec.Cmd {
		text, _ := json.Marshal(etcdNode{ // strings always encode
			Name: c.members[i].ID, Dir: c.dir(i), Client: loopback(c.api[i]), Peer: loopback(c.peer[i]),
			AdvertisePeer: c.remote(c.peer[i]), InitialCluster: strings.Join(initial, ","),
		})
		cmd := exec.Command(self)
		cmd.Env = append(os.Environ(), etcdNodeEnv+"="+string(text))
		return cmd
	}
	c.ready = func(ctx context.Context, i int) error {
		_, err := new(httpCaller).call(ctx, http.MethodGet, c.Endpoints()[i]+"/readyz", nil)
		return err
	}
	return started(c, c.start(ctx, 0, 1, 2))
}

func (c etcdCluster) Endpoints() []string { return c.urls("http") }

func dialEtcd(endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
}

func (c etcdCluster) Leader(ctx context.Context) (int, error) {
	return c.awaitLeader(ctx, func(ctx context.Context, i int) (bool, error) {
		var status struct {
			Leader string
			Header struct {
				Member string `json:"member_id"`
			}
		}
		body, err := new(httpCaller).call(ctx, http.MethodPost, c.Endpoints()[i]+"/v3/maintenance/status", nil)
		if err == nil {
			err = json.Unmarshal(body, &status)
		}
		return status.Leader == status.Header.Member, err
	})
}

func (c etcdCluster) Load(ctx context.Context, keys, valueBytes int) error {
	cl, err := dialEtcd(c.Endpoints()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	const maxTxnOps = 128 // etcd's default
	return loadBatches(keys, maxTxnOps, func(from, to int) error {
		var ops []clientv3.Op
		for i := from; i < to; i++ {
			ops = append(ops, clientv3.OpPut(load.Key(i), string(load.Value(valueBytes))))
		}
		_, err := cl.Txn(ctx).Then(ops...).Commit()
		return err
	})
}

func (c etcdCluster) Open(ctx context.Context, o Options) (Client, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	writeTo := []string{c.address(o, leader)}
	if o.AnyMember {
		writeTo = c.Endpoints()
	}
	var e etcdClient
	if e.write, err = dialEtcd(writeTo...); err != nil {
		return nil, err
	}
	if e.read, err = dialEtcd(c.address(o, o.Instance%Members)); err != nil {
		e.write.Close()
		return nil, err
	}
	return e, nil
}

// etcdClient writes to the leader, and reads from the member in its zone.
type etcdClient struct{ write, read *clientv3.Client }

func (e etcdClient) Close() {
	e.write.Close()
	e.read.Close()
}

func (e etcdClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := e.write.Put(ctx, key, string(value))
	return err
}

func (e etcdClient) Get(ctx context.Context, key string) ([]byte, error) {
	r, err := e.read.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	if len(r.Kvs) == 0 {
		return nil, fmt.Errorf("key %s not found", key)
	}
	return r.Kvs[0].Value, nil
}
