package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"trivet/internal/apijson"
)

func newStatus(c *cluster) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show member health and the quorum",
		Long:  "Show any unfinished operation and the pods that are not ready, and run trivet\nstatus in a member's pod. The exit status is that of trivet status.",
		Args:  takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.status(cmd.Context(), asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func newExec(c *cluster) *cobra.Command {
	return &cobra.Command{
		Use:   "exec -- COMMAND",
		Short: "Run a client command of trivet as the admin",
		Long: `Run a client command of trivet in a member's pod. It has no access to local
files or standard input, and shares the member's memory limit.`,
		Example: `  kubectl trivet exec -- token list
  kubectl trivet exec -- cluster finalize`,
		Args: takes(1, math.MaxInt),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.chooseMember(cmd.Context())
			if err != nil {
				return err
			}
			return c.passThrough(cmd.Context(), id, args...)
		},
	}
}

func (c *cluster) status(ctx context.Context, asJSON bool) error {
	id, err := c.chooseMember(ctx)
	if err != nil {
		return err
	}
	joins, _ := c.joins(ctx) // the status does not depend on access to Secrets
	for _, member := range c.ids(maxMembers) {
		if joins.begun(member) {
			c.say("Note: the addition, removal or replacement of %s is unfinished: run that command again.", member)
		}
	}
	if p, _ := get[pod](ctx, c, "pod", c.restoreName()); p != nil && !p.finished() {
		c.say("Note: a restore is unfinished, and will change the data: %s.", p.describe())
		if p.waiting() {
			c.say("%s until that pod starts: run %s", safeToGiveUp, c.restoreCleanup())
		}
	}
	if asJSON {
		return c.passThrough(ctx, id, "status", "--json")
	}
	if err := c.passThrough(ctx, id, "status"); err != nil {
		return err
	}
	// Without a terminal, trivet status describes the quorum only if it fails.
	var status struct{ Quorum *apijson.Quorum }
	out, err := c.trivet(ctx, id, "status", "--json")
	if json.Unmarshal(out, &status) == nil && status.Quorum != nil {
		c.say("%s", status.Quorum)
	}
	return err
}

// passThrough runs a client command at a member, and passes on its output and exit status.
func (c *cluster) passThrough(ctx context.Context, id string, args ...string) error {
	return c.run(ctx, c.scoped(c.asAdmin(id, args...)), c.adminToken, c.out, c.log)
}

// chooseMember opens the cluster, reports what is wrong with it, and returns the most useful member to ask.
func (c *cluster) chooseMember(ctx context.Context) (string, error) {
	if err := c.open(ctx); err != nil {
		return "", err
	}
	if err := c.requireIdle(); err != nil {
		c.say("Note: %v.", err)
	}
	if advice := c.givingUpUnfinished(); advice != "" {
		c.say("%s", advice)
	}
	pods, err := c.pods(ctx)
	if err != nil {
		return "", err
	}
	var ready, running []string
	for _, id := range slices.Sorted(maps.Keys(pods)) {
		if pods[id].ready() {
			ready = append(ready, id)
			continue
		}
		if c.say("Not ready: %s", pods[id].describe()); pods[id].running() {
			running = append(running, id)
		}
	}
	if len(ready) == 0 { // prefer a member that has data to one that is waiting to join
		for _, id := range running {
			var listed apijson.Cluster
			out, _ := c.kubectl(ctx, c.adminToken, c.asAdmin(id, "cluster", "list", "--json", "--timeout=3s")...)
			if json.Unmarshal(out, &listed) == nil && listed.Cluster != "" {
				ready = append(ready, id)
				break
			}
		}
	}
	id := cmp.Or(append(ready, running...)...)
	if id == "" {
		return "", errors.New("no member is running, so the cluster has no quorum")
	}
	return id, nil
}
