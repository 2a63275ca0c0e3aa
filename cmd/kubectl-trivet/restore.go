package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/internal/certs"
	"trivet/internal/units"
)

type restoreFlags struct {
	to, cluster, archive, prefix, ageIdentity string
	tokens                                    bool
}

func newRestore(c *cluster) *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore the cluster from its backup",
		Long: `Replace the cluster's entire state with one from its backup, by default the
latest. With --prefix, only add the keys with that prefix that are missing.

The restore runs in a pod that has the backup's image, memory and access to the
target. If this command fails or is interrupted before that pod has started, it
deletes the pod. Later, the restore continues, and a second run with the same
flags reports its result instead of restoring again.`,
		Example: `  kubectl trivet restore --to 2026-12-24T15:04:05Z
  kubectl trivet restore --to 2026-12-24T15:04:05Z --prefix carts/
  kubectl trivet restore --tokens    # into a cluster that replaces a lost one`,
		Args: takes(0, 0),
	}
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", "", "time or revision to restore; a time is local unless it has a time zone")
	flags.StringVar(&f.cluster, "cluster", "", "history to restore, if the target has several")
	flags.StringVar(&f.archive, "archive", "", "archive to restore from")
	flags.StringVar(&f.prefix, "prefix", "", "add only the missing keys with this prefix, and keep everything else")
	flags.StringVar(&f.ageIdentity, "age-identity", "", "local age identity file for decrypting the backup")
	flags.BoolVar(&f.tokens, "tokens", false, "also add the backup's API tokens to a new cluster")
	cmd.MarkFlagsMutuallyExclusive("prefix", "tokens")
	cmd.RunE = c.changing(func(ctx context.Context, _ []string) error {
		if _, err := strconv.ParseUint(strings.TrimSpace(f.to), 10, 64); err != nil && f.to != "" {
			t, _, err := units.ParseTime(f.to, units.TimeOptions{Zone: time.Local}) // the pod's zone is UTC
			if err != nil {
				return fmt.Errorf("--to: %q: %w", f.to, err)
			}
			f.to = t.UTC().Format(time.RFC3339Nano)
		}
		return c.restore(ctx, f)
	})
	return cmd
}

const (
	// argumentsAnnotation lets a second run recognize the pod of the first.
	argumentsAnnotation = "trivet/arguments"
	identityKey         = "age-identity"
	prefixFile          = "/tmp/keys.jsonl"
)

// arguments returns those of trivet restore.
func (f restoreFlags) arguments() []string {
	args := []string{"restore", fromTarget, "--yes"}
	for _, flag := range [][2]string{{"to", f.to}, {"cluster", f.cluster}, {"archive", f.archive}, {"prefix", f.prefix}} {
		if flag[1] != "" {
			args = append(args, "--"+flag[0]+"="+strings.ReplaceAll(flag[1], "$", "$$")) // Kubernetes expands $(NAME)
		}
	}
	if f.prefix != "" {
		args = append(args, "--output="+prefixFile)
	}
	if f.ageIdentity != "" {
		args = append(args, "--age-identity="+credentialsDir+"/"+identityKey)
	}
	if f.tokens {
		args = append(args, "--tokens")
	}
	return args
}

func (c *cluster) restore(ctx context.Context, f restoreFlags) error {
	if err := c.requireIdle(); err != nil {
		return err
	}
	name := c.restoreName()
	meta := metadata{Name: name, Annotations: map[string]string{argumentsAnnotation: strings.Join(f.arguments(), " ")}}
	switch earlier, err := get[pod](ctx, c, "pod", name); {
	case err != nil:
		return err
	case earlier != nil && earlier.Metadata.DeletionTimestamp == "" && earlier.Status.Phase != "Failed" &&
		earlier.Metadata.CreationTimestamp >= c.set.Metadata.CreationTimestamp && // an older pod restored another installation
		earlier.Metadata.Annotations[argumentsAnnotation] == meta.Annotations[argumentsAnnotation]:
		c.say("An earlier run began this restore at %s, so it is not repeated. To repeat it, run the command once more.", earlier.Metadata.CreationTimestamp)
	case earlier != nil && earlier.Metadata.DeletionTimestamp == "" && !earlier.finished():
		return fmt.Errorf("another restore is in progress: wait for it, or run kubectl delete pod %s", name)
	default:
		if err := c.startRestore(ctx, meta, f); err != nil {
			if c.state != "" { // it has begun to create objects
				c.withdrawRestore(ctx)
			}
			return err
		}
	}

	c.state = "The restore continues in pod " + name + ", or has finished there."
	c.step("waiting for pod %s", name)
	r, err := c.awaitTask(ctx, name, time.Now().Add(c.timeout))
	if err != nil {
		c.withdrawRestore(ctx)
		return err
	}
	fmt.Fprintln(c.out, r.output)
	if r.succeeded && f.prefix == "" {
		if err := c.resumeBackup(ctx); err != nil {
			c.state = "The restore has succeeded, but the backup may not have restarted."
			c.givingUp = fmt.Sprintf("%s. To give up, run:\n  %s &&\n  %s", safeToGiveUp, c.restoreCleanup(),
				c.manualCommand("rollout restart deployment/%s", c.backupName()))
			return err
		}
	}
	if err := c.delete(ctx, "secret/"+name, "pod/"+name); err != nil {
		// An error would ask for another run, which restores again if the pod is gone.
		c.say("Warning: the restore has ended, but its cleanup failed: %v\nRun: %s", err, c.restoreCleanup())
	}
	if !r.succeeded {
		c.state = "The output above says whether anything was restored. The backup is unchanged."
		return errors.New("the restore failed")
	}
	return nil
}

// restoreName names the pod and the Secret of a restore.
func (c *cluster) restoreName() string { return c.name + "-restore" }

// restoreCleanup returns the command with which an operator deletes that pod and that Secret.
func (c *cluster) restoreCleanup() string {
	return c.manualCommand("delete --ignore-not-found pod/%s secret/%[1]s", c.restoreName())
}

// withdrawRestore deletes the pod of a restore that has not started, because it could otherwise replace the
// cluster's state at any later time. It works even if ctx is canceled, and puts its result into the state.
func (c *cluster) withdrawRestore(ctx context.Context) {
	ctx, name := context.WithoutCancel(ctx), c.restoreName()
	p, err := c.deleteIfWaiting(ctx, name)
	if p != nil && !p.waiting() {
		c.givingUp = unsafeToGiveUp + ": pod " + name + " has started, so the data may change even if you delete it."
		return
	}
	if err == nil {
		err = c.delete(ctx, "secret/"+name)
	}
	switch {
	case err != nil:
		c.givingUp = fmt.Sprintf("%s: pod %s may still start at any time (%v). To prevent that, run:\n  %s", unsafeToGiveUp, name, err, c.restoreCleanup())
	case p != nil && p.unschedulable() != "":
		c.state, c.givingUp = "The restore had not started, so its pod was deleted.", safeToGiveUp+", and needs no further step."
	default: // a node reports the start of a container with a delay
		c.state = "The restore has no pod any more, so it cannot start later."
		c.givingUp = safeToGiveUp + ", but check the data: a pod that was just starting may have restored it."
	}
}

func (c *cluster) startRestore(ctx context.Context, meta metadata, f restoreFlags) error {
	backup, err := c.backup(ctx)
	if err != nil {
		return err
	}
	credentials, err := c.restoreCredentials(ctx, meta.Name, f.ageIdentity)
	if err != nil {
		return err
	}
	if _, err := c.survey(ctx, c.ids(c.set.Spec.Replicas)); err != nil {
		return err
	}
	spec := backupTask(backup, meta.Name, f.arguments()...)
	plan, state := "The cluster's entire state will be DELETED, and replaced with", "the latest state"
	if f.to != "" {
		state = "the state at " + f.to
	}
	if f.prefix != "" {
		plan = fmt.Sprintf("The missing keys with the prefix %q will be added from", f.prefix)
		spec.InitContainers = slices.Clone(spec.Containers)
		spec.Containers[0].Name, spec.Containers[0].Args = "load", []string{"load", prefixFile, "--if-absent"}
	}
	if err := c.confirm(ctx, "%s %s in %s.", plan, state, backup.env("TRIVET_TO")); err != nil {
		return err
	}
	c.state = "The restore has begun only if pod " + meta.Name + " exists."
	c.step("starting pod %s", meta.Name)
	if err := c.delete(ctx, "secret/"+meta.Name); err != nil {
		return err
	}
	if err := c.save(ctx, credentials); err != nil {
		return err
	}
	return c.startTask(ctx, meta, spec)
}

// restoreCredentials returns the backup's Secret with the admin token, because a new cluster lacks the backup's token.
func (c *cluster) restoreCredentials(ctx context.Context, name, ageIdentity string) (*secret, error) {
	s := newSecret(name)
	backup, err := get[secret](ctx, c, "secret", c.backupName())
	if backup != nil {
		maps.Copy(s.Data, backup.Data)
	}
	if err == nil && ageIdentity != "" {
		s.Data[identityKey], err = os.ReadFile(ageIdentity)
	}
	if err == nil && c.secured() {
		s.Data[certs.TokenFile] = c.adminToken
		s.Data[certs.CAFile], err = c.currentCAs(ctx)
	}
	return s, err
}
