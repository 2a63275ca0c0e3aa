package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

const deployment = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {containers: [{name: app, image: never-pulled}]}
`

// CheckControllers creates the Deployment of a round, scales the previous round's, and deletes the one
// before that. It waits until the Deployment and ReplicaSet controllers and the garbage collector
// have adjusted the pods. Rounds count from 0.
func (c *ControlPlane) CheckControllers(ctx context.Context, round int) error {
	for age, pods := range []int{1, 2, 0}[:min(round+1, 3)] {
		name := fmt.Sprint("round-", round-age)
		if err := Eventually(ctx, func() error { return c.deploy(ctx, name, pods) }); err != nil {
			return fmt.Errorf("change Deployment %s: %w", name, err)
		}
		if err := Eventually(ctx, func() error { return c.checkPods(ctx, name, pods) }); err != nil {
			return fmt.Errorf("reconcile Deployment %s: %w", name, err)
		}
	}
	return nil
}

// deploy applies a Deployment, or deletes it if pods is 0. It is idempotent.
func (c *ControlPlane) deploy(ctx context.Context, name string, pods int) error {
	path := "/apis/apps/v1/namespaces/default/deployments/" + name
	if pods > 0 {
		return c.call(ctx, http.MethodPatch, path, fmt.Sprintf(deployment, name, pods), nil)
	}
	err := c.call(ctx, http.MethodDelete, path, "", nil)
	if status, ok := errors.AsType[statusError](err); ok && status.code == http.StatusNotFound {
		return nil
	}
	return err
}

func (c *ControlPlane) checkPods(ctx context.Context, name string, want int) error {
	var list object
	if err := c.call(ctx, http.MethodGet, "/api/v1/namespaces/default/pods?labelSelector=app%3D"+name, "", &list); err != nil {
		return err
	}
	if len(list.Items) != want {
		return fmt.Errorf("%d pods, want %d", len(list.Items), want)
	}
	return nil
}
