package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

// runner runs kubectl.
type runner func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error

func runKubectl(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, "kubectl", args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), stdout, stderr
	cmd.WaitDelay = 10 * time.Second // a credential plugin may keep the pipes open
	return cmd.Run()
}

// callTimeout limits one call of kubectl. Longer waits poll.
const callTimeout = 2 * time.Minute

// scoped prefixes kubectl's arguments with the context and namespace, so that switching the current context
// does not redirect a running operation.
func (c *cluster) scoped(args []string) []string {
	return append([]string{"--kubeconfig=" + c.kubeconfig, "--context=" + c.context, "--namespace=" + c.namespace}, args...)
}

// manualCommand returns a kubectl command for the operator, whose current context and namespace may be others.
func (c *cluster) manualCommand(format string, args ...any) string {
	return fmt.Sprintf("kubectl --context %s -n %s %s", c.context, c.namespace, fmt.Sprintf(format, args...))
}

// kubectl returns the standard output of a call, even if it fails.
func (c *cluster) kubectl(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout, errors.New("no response"))
	defer cancel()
	var stdout, stderr bytes.Buffer
	if err := c.run(ctx, c.scoped(args), stdin, &stdout, &stderr); err != nil {
		message, _, _ := strings.Cut(strings.TrimSpace(stderr.String()), "\ncommand terminated with exit code")
		return stdout.Bytes(), fmt.Errorf("kubectl %s: %s", args[0], cmp.Or(message, cmp.Or(context.Cause(ctx), err).Error()))
	}
	return stdout.Bytes(), nil
}

// get returns an object, or nil if it does not exist.
func get[T any](ctx context.Context, c *cluster, kind, name string) (object *T, err error) {
	out, err := c.kubectl(ctx, nil, "get", kind, name, "--ignore-not-found", "--output=json")
	if err == nil && len(out) > 0 {
		err = json.Unmarshal(out, &object)
	}
	return object, err
}

func list[T any](ctx context.Context, c *cluster, kind, selector string) ([]T, error) {
	var found struct{ Items []T }
	out, err := c.kubectl(ctx, nil, "get", kind, "--selector="+selector, "--output=json")
	if err == nil {
		err = json.Unmarshal(out, &found)
	}
	return found.Items, err
}

// submit sends an object to kubectl create or kubectl replace.
func (c *cluster) submit(ctx context.Context, verb string, object any) error {
	text, err := json.Marshal(object)
	if err == nil {
		_, err = c.kubectl(ctx, text, verb, "--filename=-")
	}
	return err
}

// save creates a Secret, or replaces it unless it has changed since it was read.
func (c *cluster) save(ctx context.Context, s *secret) error {
	if s.Metadata.ResourceVersion == "" {
		return c.submit(ctx, "create", s)
	}
	return c.submit(ctx, "replace", s)
}

// patch applies a merge patch to the StatefulSet. The chart's admission policy recognizes the field manager.
func (c *cluster) patch(ctx context.Context, change fields) error {
	text, err := json.Marshal(change)
	if err == nil {
		_, err = c.kubectl(ctx, nil, "patch", "statefulset", c.name, "--patch", string(text), "--type=merge", "--field-manager=kubectl-trivet")
	}
	return err
}

// delete starts the deletion of objects, given as KIND/NAME, if they exist. If the operator's kuberc
// made kubectl ask first, it would read no answer, delete nothing, and succeed.
func (c *cluster) delete(ctx context.Context, objects ...string) error {
	_, err := c.kubectl(ctx, nil, append([]string{"delete", "--ignore-not-found", "--wait=false", "--interactive=false"}, objects...)...)
	return err
}

// deleteUnchangedPod starts the deletion of a pod, and fails if the pod has changed since it was read.
func (c *cluster) deleteUnchangedPod(ctx context.Context, read metadata) error {
	options, err := json.Marshal(fields{"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": fields{"resourceVersion": read.ResourceVersion}})
	if err == nil {
		_, err = c.kubectl(ctx, options, "delete", "--raw=/api/v1/namespaces/"+c.namespace+"/pods/"+read.Name, "--filename=-", "--interactive=false")
	}
	return err
}

// deadNodeAdvice explains why a pod or its volume may never finish terminating.
const deadNodeAdvice = "if its node is dead, power the node off, and delete it or taint it node.kubernetes.io/out-of-service"

// awaitDeletion waits until an object no longer exists, or has been created anew.
func (c *cluster) awaitDeletion(ctx context.Context, kind string, old metadata) error {
	return c.await(ctx, c.timeout, func() (string, error) {
		now, err := get[object](ctx, c, kind, old.Name)
		if now == nil || now.Metadata.UID != old.UID {
			return "", err
		}
		return fmt.Sprintf("%s %s is terminating; %s", kind, old.Name, deadNodeAdvice), err
	})
}
