package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/internal/certs"
)

// The supported numbers of members.
const (
	minMembers = 3
	maxMembers = 5
)

// cluster is one installation of Trivet.
type cluster struct {
	console
	run runner

	kubeconfig, context, namespace, release, dir string
	timeout                                      time.Duration

	name       string    // of the StatefulSet, and the prefix of all other names
	set        *workload // as of the command's start; nil before the installation
	adminToken []byte    // the contents of the token file; nil if the cluster is unsecured
}

// objectName applies the rule of the chart's template trivet.name.
func objectName(release string) string {
	name := strings.ReplaceAll(release, ".", "-")
	if !strings.HasPrefix(name, "trivet") {
		name = "trivet-" + name
	}
	if len(name) > 40 {
		name = fmt.Sprintf("%.32s%.4x", name, sha256.Sum256([]byte(name)))
	}
	return name
}

var validName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9.]{0,61}[a-z0-9])?$`)

func checkName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is not a valid name: use up to 63 lowercase letters, digits, hyphens and dots", name)
	}
	return nil
}

// locate determines and prints the context, namespace and name of the cluster, which need not be installed.
func (c *cluster) locate(ctx context.Context) error {
	release := cmp.Or(c.release, "trivet")
	if err := checkName(release); err != nil {
		return fmt.Errorf("--release: %w", err)
	}
	out, err := c.kubectl(ctx, nil, "config", "view", "--minify", "--output=jsonpath={.contexts[0]}")
	if err != nil {
		return err
	}
	var current struct {
		Name    string
		Context struct{ Namespace string }
	}
	if err := json.Unmarshal(out, &current); err != nil {
		return fmt.Errorf("kubectl config view: %w", err)
	}
	c.context, c.namespace, c.name = current.Name, cmp.Or(c.namespace, current.Context.Namespace, "default"), objectName(release)

	sets, err := list[*workload](ctx, c, "statefulset", nameLabel)
	if err != nil {
		return err
	}
	var found []string
	for _, set := range sets {
		if name := set.Metadata.Name; set.env("TRIVET_ADVERTISE_PEER") != "" && (c.release == "" || name == c.name) {
			c.set, c.name, found = set, name, append(found, name)
		}
	}
	if len(found) > 1 {
		return fmt.Errorf("namespace %s has several clusters: pass --release with one of %s", c.namespace, strings.Join(found, ", "))
	}
	c.say("Cluster %s in namespace %s of context %s", c.name, c.namespace, c.context)
	return nil
}

// open locates an installed cluster, and reads its admin token.
func (c *cluster) open(ctx context.Context) (err error) {
	if err := c.locate(ctx); err != nil {
		return err
	}
	if c.set == nil {
		return errors.New("that cluster is not installed: check --context, --namespace and --release")
	}
	if !c.secured() {
		return nil
	}
	if c.adminToken, err = os.ReadFile(c.adminFile(certs.TokenFile)); err != nil {
		return fmt.Errorf("cannot read the admin token: %w: pass --dir with the directory that kubectl trivet certs created", err)
	}
	return nil
}

func (c *cluster) adminFile(name string) string { return filepath.Join(c.dir, "admin", name) }

func (c *cluster) secured() bool { return c.set.env("TRIVET_CERTS") != "" }

var errUnsecured = errors.New("the cluster is unsecured, so it has no certificates or tokens")

// ids returns the names of the first n members, which are also the names of their pods.
func (c *cluster) ids(n int) (ids []string) {
	for ordinal := range n {
		ids = append(ids, c.name+"-"+strconv.Itoa(ordinal))
	}
	return ids
}

// checkID returns an error unless id is among the first n members.
func (c *cluster) checkID(id string, n int) error {
	if !slices.Contains(c.ids(n), id) {
		return fmt.Errorf("member %q does not exist: the members are %s", id, strings.Join(c.ids(n), ", "))
	}
	return nil
}

// without returns a copy of ids that lacks the others.
func without(ids []string, others ...string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(others, id) })
}

// pods returns the members' pods by name.
func (c *cluster) pods(ctx context.Context) (map[string]pod, error) {
	found, err := list[pod](ctx, c, "pod", nameLabel+"="+c.name)
	pods := map[string]pod{}
	for _, p := range found {
		pods[p.Metadata.Name] = p
	}
	return pods, err
}

// awaitStopped waits until none of the members has a pod.
func (c *cluster) awaitStopped(ctx context.Context, ids []string) error {
	return c.await(ctx, c.timeout, func() (string, error) {
		pods, err := c.pods(ctx)
		for _, id := range ids {
			if p, exists := pods[id]; exists {
				return p.describe(), nil
			}
		}
		return "", err
	})
}

// inPod returns kubectl's arguments for running trivet in a member's container.
func inPod(id string, args ...string) []string {
	return append([]string{"exec", id, "--stdin", "--container=trivet", "--", "trivet"}, args...)
}

// asAdmin is like inPod for a client command, whose standard input must be c.adminToken.
func (c *cluster) asAdmin(id string, args ...string) []string {
	flags := []string{"--endpoints=http://localhost:7071"}
	if c.secured() {
		flags = []string{"--endpoints=https://localhost:7071", "--token-file=/dev/stdin"}
	}
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	return inPod(id, slices.Concat(args[:end], flags, args[end:])...)
}

// trivet runs a client command at a member, and returns its standard output, even if it fails.
func (c *cluster) trivet(ctx context.Context, id string, args ...string) ([]byte, error) {
	return c.kubectl(ctx, c.adminToken, c.asAdmin(id, append(args, "--timeout=30s")...)...)
}
