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
target. It continues if this command is interrupted, and a second run with the
same flags reports its result instead of restoring again.`,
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
	name := c.name + "-restore"
	meta := metadata{Name: name, Annotations: map[string]string{argumentsAnnotation: strings.Join(f.arguments(), " ")}}
	switch earlier, err := get[pod](ctx, c, "pod", name); {
	case err != nil:
		return err
	case earlier != nil && earlier.Metadata.DeletionTimestamp == "" && earlier.Status.Phase != "Failed" &&
		earlier.Metadata.Annotations[argumentsAnnotation] == meta.Annotations[argumentsAnnotation]:
		c.say("An earlier run began this restore at %s, so it is not repeated. To repeat it, run the command once more.", earlier.Metadata.CreationTimestamp)
	case earlier != nil && !earlier.finished():
		return fmt.Errorf("another restore is in progress: wait for it, or run kubectl delete pod %s", name)
	default:
		if err := c.startRestore(ctx, meta, f); err != nil {
			return err
		}
	}

	c.state = "The restore continues in pod " + name + ", or has finished there."
	c.step("waiting for pod %s", name)
	r, err := c.awaitTask(ctx, name, time.Now().Add(c.timeout))
	if err != nil {
		return err
	}
	fmt.Fprintln(c.out, r.output)
	if r.succeeded && f.prefix == "" {
		if err := c.resumeBackup(ctx); err != nil {
			return err
		}
	}
	if err := c.delete(ctx, "secret/"+name, "pod/"+name); err != nil {
		// An error would ask for another run, which restores again if the pod is gone.
		c.say("Warning: the restore has ended, but its cleanup failed: %v\nRun: %s", err, c.manualCommand("delete --ignore-not-found secret/%s pod/%[1]s", name))
	}
	if !r.succeeded {
		c.state = "The output above says whether anything was restored. The backup is unchanged."
		return errors.New("the restore failed")
	}
	return nil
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
		s.Data[certs.CAFile], err = c.trustedCAs()
	}
	return s, err
}
