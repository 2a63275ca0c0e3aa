package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

func newBackups(c *cluster) *cobra.Command {
	return &cobra.Command{
		Use:   "backups",
		Short: "List the times that can be restored",
		Long:  "Run trivet backup list in a pod that has the backup's access to its target.",
		Args:  takes(0, 0),
		RunE:  c.changing(func(ctx context.Context, _ []string) error { return c.listBackups(ctx) }),
	}
}

func (c *cluster) listBackups(ctx context.Context) error {
	backup, err := c.backup(ctx)
	if err != nil {
		return err
	}
	name := c.name + "-backups"
	if err := c.startTask(ctx, metadata{Name: name}, backupTask(backup, c.backupName(), "backup", "list", fromTarget)); err != nil {
		return err
	}
	r, err := c.awaitTask(ctx, name, time.Now().Add(c.timeout))
	if err == nil && !r.succeeded {
		err = errors.New(r.output)
	} else if err == nil {
		fmt.Fprintln(c.out, r.output)
	}
	return errors.Join(err, c.delete(ctx, "pod/"+name))
}

// backupName names the backup's Deployment and Secret.
func (c *cluster) backupName() string { return c.name + "-backup" }

func (c *cluster) backup(ctx context.Context) (*workload, error) {
	backup, err := get[workload](ctx, c, "deployment", c.backupName())
	if err == nil && backup == nil {
		err = fmt.Errorf("the Deployment %s, which says where the backup is, does not exist: set backup.to in your Helm values, or apply backup.yaml", c.backupName())
	}
	return backup, err
}

const (
	fromTarget     = "--from=$(TRIVET_TO)"
	credentialsDir = "/credentials"
)

// backupTask returns the backup's pod with other arguments, and with the given Secret, if it exists, in credentialsDir.
func backupTask(backup *workload, secretName string, args ...string) podSpec {
	const volume = "credentials"
	replace := func(list []fields, with fields) []fields {
		return append(slices.DeleteFunc(slices.Clone(list), func(f fields) bool { return f["name"] == volume }), with)
	}
	spec := backup.Spec.Template.Spec
	task := spec.Containers[0]
	task.Args = args
	task.VolumeMounts = replace(task.VolumeMounts, fields{"name": volume, "mountPath": credentialsDir})
	spec.Volumes = replace(spec.Volumes, fields{"name": volume, "secret": fields{"secretName": secretName, "optional": true, "defaultMode": 0o440}})
	spec.InitContainers, spec.Containers = nil, []container{task}
	return spec
}

// restartBackup makes the backup, if there is one, read its Secret again.
func (c *cluster) restartBackup(ctx context.Context) error {
	if backup, err := get[workload](ctx, c, "deployment", c.backupName()); err != nil || backup == nil {
		return err // any pods with its label belong to something else
	}
	pods, err := list[pod](ctx, c, "pod", nameLabel+"="+c.backupName())
	for _, p := range pods {
		c.step("restarting the backup")
		if err := c.delete(ctx, "pod/"+p.Metadata.Name); err != nil {
			return err
		}
	}
	return err
}

// resumeBackup restarts the backup after a restore, or says what it still needs. The backup of a secured cluster
// need not stop beforehand: a new cluster rejects its token until the restore has added it.
func (c *cluster) resumeBackup(ctx context.Context) error {
	backup, err := c.backup(ctx)
	if err != nil {
		return err
	}
	if backup.Spec.Replicas == 0 {
		c.say("The backup is stopped. Start it with: kubectl scale deployment/%s --replicas 1", c.backupName())
	}
	if c.secured() {
		s, err := get[secret](ctx, c, "secret", c.backupName())
		if err != nil {
			return err
		}
		if s == nil || c.checkToken(ctx, s) != nil {
			c.say("The backup has no working token. Give it one with: kubectl trivet token %s -- --admin", c.backupName())
			return nil
		}
	}
	return c.restartBackup(ctx)
}
