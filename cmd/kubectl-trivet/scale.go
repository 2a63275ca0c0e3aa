package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
)

func newScale(c *cluster) *cobra.Command {
	return &cobra.Command{
		Use:   "scale 3|5",
		Short: "Change the number of members",
		Long: `Add members with empty volumes, or remove the highest-numbered members and then
delete their volumes. The members that stay must be ready.

Afterwards, set the same number in your Helm values or manifests.`,
		Args: takes(1, 1),
		RunE: c.changing(func(ctx context.Context, args []string) error {
			n, _ := strconv.Atoi(args[0])
			if n != minMembers && n != maxMembers {
				return fmt.Errorf("the number of members must be %d or %d, not %q", minMembers, maxMembers, args[0])
			}
			return c.scale(ctx, n)
		}),
	}
}

// scalePlan is the difference between the cluster and the wanted number of members.
type scalePlan struct {
	staying, joining, leaving []string
	deleted                   map[string]metadata // volumes, by member
}

func (c *cluster) planScale(ctx context.Context, n int) (*scalePlan, error) {
	all := c.ids(max(maxMembers, c.set.Spec.Replicas))
	v, err := c.survey(ctx, all[:n])
	if err != nil {
		return nil, err
	}
	joins, err := c.joins(ctx)
	if err != nil {
		return nil, err
	}
	volumes, err := c.volumes(ctx, all)
	if err != nil {
		return nil, err
	}
	p := &scalePlan{deleted: maps.Clone(volumes)}
	for ordinal, id := range all {
		started := ordinal < c.set.Spec.Replicas
		if err := v.checkKnown(id, joins); started && err != nil {
			return nil, err
		}
		switch {
		case ordinal >= n:
			if started || v.has(id) {
				p.leaving = append(p.leaving, id)
			}
			continue
		case !v.has(id):
			p.joining = append(p.joining, id)
		case started && !joins.begun(id):
			p.staying = append(p.staying, id)
		}
		if v.has(id) || joins.isNew(id, volumes[id]) {
			delete(p.deleted, id)
		}
	}
	if len(p.leaving) > 0 || len(p.staying) == 0 {
		p.staying = all[:minMembers]
	}
	return p, nil
}

func (c *cluster) scale(ctx context.Context, n int) error {
	if err := c.requireIdle(); err != nil {
		return err
	}
	p, err := c.planScale(ctx, n)
	if err != nil {
		return err
	}
	if err := c.confirm(ctx, "The cluster will have %d members: %d will join, and %d will be removed. %s", n, len(p.joining), len(p.leaving), deletions(p.deleted)); err != nil {
		return err
	}
	v, err := c.awaitServing(ctx, settleTime, p.staying)
	if err != nil {
		return fmt.Errorf("the members that stay must be ready: %w", err)
	}

	c.state = "The change is unfinished. Every current member still has its pod and its volume."
	c.givingUp = safeToGiveUp + ": run kubectl trivet scale with the earlier number of members."
	for _, id := range slices.Backward(p.leaving) {
		if err := c.retire(ctx, v, id); err != nil {
			return err
		}
	}
	for _, id := range p.joining {
		if err := c.admit(ctx, v, id, p.deleted[id]); err != nil {
			return err
		}
	}
	if err := c.resize(ctx, n); err != nil {
		return err
	}
	all := c.ids(max(maxMembers, c.set.Spec.Replicas))
	if err := c.awaitStopped(ctx, all[n:]); err != nil {
		return err
	}
	for _, id := range all[n:] {
		if volume, exists := p.deleted[id]; exists {
			if err := c.deleteVolume(ctx, v, id, volume); err != nil {
				return err
			}
		}
	}
	if err := c.forgetJoins(ctx, all...); err != nil {
		return err
	}
	c.say("The cluster has %d ready members. Now set \"members: %[1]d\" in your Helm values, or \"replicas: %[1]d\" in your manifests.", n)
	return nil
}

// resize runs the first n pods, and waits until they are ready voters.
func (c *cluster) resize(ctx context.Context, n int) error {
	c.step("scaling the StatefulSet to %d pods", n)
	if err := c.patch(ctx, fields{"spec": fields{"replicas": n, "ordinals": nil}}); err != nil {
		return err
	}
	c.step("waiting until %d members are ready", n)
	_, err := c.awaitServing(ctx, c.timeout, c.ids(n))
	return err
}
