package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"time"

	"trivet/client"
)

// checkBackup restores the backup to a new cluster on an equally small machine, and compares the data.
func (c *soak) checkBackup(ctx context.Context) error {
	want, err := contents(ctx, c.client)
	if err != nil {
		return err
	}
	c.start(3)
	endpoint := c.members[3].URL()
	time.Sleep(5 * time.Second)                                   // two uploads of the log, which usually saves an attempt
	return eventually(ctx, "restoring the backup", func() error { // it may lack the last seconds
		if err := execute(c.binary, "restore", "--from", c.path("backups"), "--endpoints", endpoint, "--yes"); err != nil {
			return err
		}
		restored, err := client.Open(ctx, client.Config{Endpoints: []string{endpoint}})
		if err != nil {
			return err
		}
		defer restored.Close()
		got, err := contents(ctx, restored)
		if err != nil {
			return err
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("the %d restored keys differ from the cluster's %d", len(got), len(want))
		}
		log.Printf("ok: the backup restores all %d keys", len(got))
		return nil
	})
}

// contents returns the keys that do not expire.
func contents(ctx context.Context, c *client.Client) (map[string]string, error) {
	all := map[string]string{}
	for item, err := range c.List(ctx, client.Prefix("")) {
		if err != nil {
			return nil, err
		}
		if item.Lease == 0 {
			all[item.Key] = string(item.Value)
		}
	}
	return all, nil
}
