package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// A task is a pod that runs trivet once. It lacks the members' label, so the Services ignore it.

// startTask replaces any pod of the same name.
func (c *cluster) startTask(ctx context.Context, meta metadata, spec podSpec) error {
	if old, err := get[pod](ctx, c, "pod", meta.Name); err != nil {
		return err
	} else if old != nil {
		if err := c.delete(ctx, "pod/"+meta.Name); err != nil {
			return err
		}
		if err := c.awaitDeletion(ctx, "pod", old.Metadata); err != nil {
			return err
		}
	}
	spec.RestartPolicy = "Never"
	return c.submit(ctx, "create", fields{"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
}

// deleteIfWaiting deletes a task unless it has started, and returns its last state, or nil if it does not exist.
func (c *cluster) deleteIfWaiting(ctx context.Context, name string) (p *pod, err error) {
	for range 5 { // the deletion fails if the pod has changed since it was read
		if p, err = get[pod](ctx, c, "pod", name); p == nil || !p.waiting() {
			return p, err
		}
		if err = c.deleteUnchangedPod(ctx, p.Metadata); err == nil {
			break
		}
	}
	return p, err
}

// taskResult is the outcome of a finished task.
type taskResult struct {
	output    string
	succeeded bool
	exitCode  int // of the last container that ended
}

var errNotStarted = errors.New("the pod did not start")

// awaitTask waits for a task's result. It returns errNotStarted if the pod is still pending at startBy.
func (c *cluster) awaitTask(ctx context.Context, name string, startBy time.Time) (r taskResult, err error) {
	var p *pod
	err = c.await(ctx, c.timeout, func() (string, error) {
		switch p, err = get[pod](ctx, c, "pod", name); {
		case err != nil:
			return "", err
		case p == nil:
			return "", fmt.Errorf("pod %s was deleted before it finished", name)
		case p.finished():
			return "", nil
		case p.waiting() && time.Now().After(startBy):
			return "", fmt.Errorf("%w: %s", errNotStarted, p.describe())
		}
		return p.describe(), nil
	})
	if err != nil {
		return r, err
	}
	if p.Status.Message != "" { // an evicted pod has no logs
		return taskResult{output: p.Status.Message}, nil
	}
	for _, s := range p.containers() {
		if ended := s.State.Terminated; ended != nil {
			out, err := c.kubectl(ctx, nil, "logs", name, "--container="+s.Name, "--tail=-1", "--prefix=false", "--timestamps=false") // overrides a kuberc
			if err != nil {
				return r, err
			}
			r.output, r.exitCode = r.output+string(out), ended.ExitCode
			if ended.Reason != "Completed" && ended.Reason != "Error" {
				r.output += "the container ended with " + ended.Reason
			}
		}
	}
	r.output, r.succeeded = strings.TrimSpace(r.output), p.Status.Phase == "Succeeded"
	return r, nil
}
