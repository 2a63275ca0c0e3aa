package main

import (
	"context"
	"errors"
)

// confirm prints a plan, and returns an error unless the operator accepts it. The answer can take hours, so it
// also returns an error if the plan may be stale by then.
func (c *cluster) confirm(ctx context.Context, format string, args ...any) error {
	if c.say(format, args...); c.yes {
		return nil
	}
	before, err := c.layout(ctx)
	if err != nil {
		return err
	}
	if err := c.ask(ctx); err != nil {
		return err
	}
	after, err := c.layout(ctx)
	if err == nil && after != before {
		return errStalePlan
	}
	return err
}

var errStalePlan = errors.New("the cluster changed before you answered, so that plan was not carried out: see kubectl trivet status, and run the command again if it is still needed")

// layout is the state in Kubernetes on which plans depend.
type layout struct {
	operation  string
	replicas   int
	volumeUIDs [maxMembers]string
}

func (c *cluster) layout(ctx context.Context) (layout, error) {
	set, err := get[workload](ctx, c, "statefulset", c.name)
	if err != nil || set == nil {
		return layout{}, err
	}
	l := layout{operation: set.Metadata.Annotations[operationAnnotation], replicas: set.Spec.Replicas}
	ids := c.ids(maxMembers)
	volumes, err := c.volumes(ctx, ids)
	for ordinal, id := range ids {
		l.volumeUIDs[ordinal] = volumes[id].UID
	}
	return l, err
}
