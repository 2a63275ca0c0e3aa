package differential

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/etcdsuites/internal/cluster"
)

// The client uses its endpoints in rotation, so one of three writes goes to the isolated member. Both systems must
// make it retry that write elsewhere, and apply it once.
func TestWritesContinueDuringAPartition(t *testing.T) {
	if *reference+*compared != "" {
		t.Skip("it needs to start the clusters itself")
	}
	for _, system := range []string{"etcd", "trivet"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			if err := writeDuringPartition(ctx, startCluster(t, cluster.Config{System: system, Members: members, Partitionable: true})); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func writeDuringPartition(ctx context.Context, c *cluster.Cluster) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	client.ActiveConnection().Connect()
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	isolated := (leader + 1) % members
	heal := c.Isolate(isolated)
	defer heal()
	// Until the member notices, it forwards writes, whose outcome is then unknown.
	for ; ; time.Sleep(100 * time.Millisecond) {
		if status, err := client.Status(ctx, c.Endpoints()[isolated]); err != nil {
			return err
		} else if status.Leader == 0 {
			break
		}
	}
	for range members {
		if _, err := client.Put(ctx, "k", "v"); err != nil {
			return fmt.Errorf("write during the partition: %w", err)
		}
	}
	heal()
	if err := c.Await(ctx, isolated); err != nil {
		return err
	}
	got, err := client.Get(ctx, "k")
	if err == nil && got.Kvs[0].Version != members {
		err = fmt.Errorf("%d writes were applied %d times", members, got.Kvs[0].Version)
	}
	return err
}
