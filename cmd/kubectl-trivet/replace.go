package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

func newReplace(c *cluster) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "replace MEMBER",
		Short: "Give a failed member a new volume",
		Long: `Remove a member whose volume is lost or corrupt, delete that volume, and let the
member join again with an empty one. The command refuses if the member is ready,
or if the others are not a healthy quorum.`,
		Example: "  kubectl trivet replace trivet-1",
		Args:    takes(1, 1),
		RunE: c.changing(func(ctx context.Context, args []string) error {
			return c.replace(ctx, strings.TrimPrefix(args[0], "pod/"), force)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "delete the volume even if MEMBER is still joining with it, or if the cluster does not list MEMBER and may lack its data")
	return cmd
}

func (c *cluster) replace(ctx context.Context, id string, force bool) error {
	if op, _ := c.unfinished(); op.Command == rotateCommand {
		return fmt.Errorf("a CA rotation is unfinished, and needs every member: if one is lost, run %s, replace the member, and then run kubectl trivet %s", c.forgetCommand(), rotateCommand)
	}
	if err := c.requireIdle(); err != nil {
		return err
	}
	if err := c.checkID(id, c.set.Spec.Replicas); err != nil {
		return err
	}
	others := without(c.ids(c.set.Spec.Replicas), id)
	v, err := c.survey(ctx, others)
	if err != nil {
		return err
	}
	joins, err := c.joins(ctx)
	if err != nil {
		return err
	}
	volumes, err := c.volumes(ctx, []string{id})
	if err != nil {
		return err
	}
	if len(volumes) > 0 && !force && !slices.Contains(c.ids(minMembers), id) {
		if err := v.checkKnown(id, joins); err != nil {
			return err
		}
	}
	// Force keeps a new volume that has not joined: beside an empty cluster, it may have the last copy of the data.
	ifFailed := "If that volume has failed too, first run " + c.manualCommand("delete secret/%s", c.joinSecret()) + "."
	// A member that has just joined is unhealthy until the leader reaches it.
	if joined := joins.isNew(id, volumes[id]) && v.has(id) && (v.members[id].Healthy || !force); !joined {
		if !v.has(id) {
			volumes = joins.old(volumes)
		}
		if err := c.rejoin(ctx, v, id, others, volumes); err != nil {
			return err
		}
	} else if !v.members[id].Healthy {
		ifFailed = "If that volume has failed too, add --force."
		c.say("%s has joined with a new volume in an earlier run, so this one only waits. %s", id, ifFailed)
	}
	c.state = id + " has a new volume, and may still be joining. " + ifFailed
	c.givingUp = givingUpReplacement(id)
	c.step("waiting until %s is ready", id)
	if _, err := c.awaitServing(ctx, c.timeout, []string{v.via, id}); err != nil {
		return err
	}
	if err := c.forgetJoins(ctx, id); err != nil {
		return err
	}
	c.say("%s has been replaced, and is a ready voter.", id)
	return nil
}

// rejoin removes a member if necessary, deletes its volume if that is in deleted, and admits it again.
func (c *cluster) rejoin(ctx context.Context, v *view, id string, others []string, deleted map[string]metadata) error {
	if err := v.checkReplaceable(id, others); err != nil {
		return err
	}
	listed, plan := v.has(id), "will be removed from the cluster, and"
	if !listed {
		plan = "is not a member of the running cluster, and will"
	}
	if err := c.confirm(ctx, "%s %s join with an empty volume. %s", id, plan, deletions(deleted)); err != nil {
		return err
	}
	v, err := c.survey(ctx, others) // the answer may have taken a long time
	if err != nil {
		return err
	}
	if !listed && v.has(id) && len(deleted) == 0 {
		return nil // it has just joined with an earlier run's token
	}
	if err := v.checkReplaceable(id, others); err != nil {
		return err
	}
	c.givingUp = givingUpReplacement(id)
	if v.has(id) {
		c.state = id + " may have been removed from the cluster, and still has its volume."
		if err := c.retire(ctx, v, id); err != nil {
			return err
		}
	}
	c.state = id + " is not a member, so the cluster tolerates one failure fewer."
	return c.admit(ctx, v, id, deleted[id])
}

func (v *view) checkReplaceable(id string, others []string) error {
	var down []string
	for _, other := range others {
		if !v.serves(other) {
			down = append(down, other)
		}
	}
	voters := 0
	for _, m := range v.members {
		if m.Role == "voter" {
			voters++
		}
	}
	m := v.members[id]
	ready := v.pods[id].ready() || m.Healthy && m.Reason == ""
	switch {
	case (ready || m.Healthy) && len(down) > 0:
		return fmt.Errorf("%s is running, so it was not replaced: did you mean %s?", id, strings.Join(down, " or "))
	case ready:
		return fmt.Errorf("%s is running and ready, so it was not replaced", id)
	case len(others)-len(down) <= voters/2:
		return fmt.Errorf("without %s, %w", id, errNoQuorum)
	}
	return nil
}
