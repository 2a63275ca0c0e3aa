package availability

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"trivet/jepsen-lite/nemesis"
)

// leaveBehind kills a follower before the data is stored, so that it will need a snapshot.
func (t *trial) leaveBehind(ctx context.Context) error {
	if _, err := t.admin.Put(ctx, "first", nil); err != nil { // waits for a leader
		return err
	}
	status, err := t.admin.Cluster(ctx)
	if err != nil {
		return err
	}
	for _, n := range t.env.Nodes {
		if n.ID != status.Leader {
			t.follower = n.ID
		}
	}
	return t.cluster.Kill(t.follower)
}

// beginSnapshot starts that follower, and returns while its snapshot is in transit over a slow link.
func (t *trial) beginSnapshot(ctx context.Context) error {
	status, err := t.admin.Cluster(ctx)
	if err != nil {
		return err
	}
	rules := map[bool]nemesis.Rule{true: {BytesPerSecond: 2 << 20}}
	t.env.Links.Set(func(from, to string) nemesis.Rule { return rules[from == status.Leader && to == t.follower] })
	if err := t.cluster.Start(ctx, t.follower); err != nil {
		return err
	}
	for {
		log, err := os.ReadFile(filepath.Join(t.dir, t.follower+".log"))
		if err != nil || bytes.Contains(log, []byte("receiving a snapshot")) {
			return err
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for a snapshot transfer to begin: %w", err)
		}
	}
}
