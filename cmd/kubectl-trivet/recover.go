package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

const recoverCommand = "recover"

func newRecover(c *cluster) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "recover [MEMBER]",
		Short: "Recover after the loss of a majority of the volumes",
		Long: `Stop all members, inspect their volumes, and start a new cluster from the one
whose log ends last. Acknowledged writes that never reached it are lost. Once it
serves, the command asks again, deletes the other volumes, and joins the others.

Name the surviving MEMBER if a volume cannot be inspected, as on a dead node.
Suspend any tool that applies the manifests automatically.`,
		Args: takes(0, 1),
		RunE: c.changing(func(ctx context.Context, args []string) error {
			if force && len(args) == 0 {
				return errors.New("--force needs the name of the surviving member")
			}
			return c.recover(ctx, strings.TrimPrefix(cmp.Or(args...), "pod/"), force)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "use MEMBER even if other volumes have later data or are a majority; their data is lost")
	return cmd
}

func (c *cluster) recover(ctx context.Context, named string, force bool) error {
	op, err := c.unfinished()
	if err != nil {
		return err
	}
	// A recovery takes precedence over a rotation. It starts over if the members were started meanwhile, because
	// their volumes may have changed.
	if op.Command != recoverCommand || !op.Recovered && c.set.Spec.Replicas > 0 {
		if op.Command != recoverCommand && c.set.Spec.Replicas >= minMembers {
			// The operator has given up any earlier recovery, and runs all members, so a refusal can start them again.
			delete(c.set.Metadata.Annotations, survivorAnnotation)
		}
		if op, err = c.planRecovery(ctx, op); err != nil {
			return err
		}
	}
	if named != "" {
		if err := c.checkID(named, op.Members); err != nil {
			return err
		}
		if op.Survivor != "" && named != op.Survivor {
			return fmt.Errorf("a recovery from %s is unfinished: run kubectl trivet recover", op.Survivor)
		}
	}
	if !op.Recovered {
		if err := c.requireNoQuorum(ctx, named, force); err != nil {
			return err
		}
		if err := c.confirm(ctx, "All members will stop, and a new cluster will start from one volume. Acknowledged writes that never reached it are LOST.\nThe other volumes are deleted only after the new cluster serves."); err != nil {
			return err
		}
		if err := c.requireNoQuorum(ctx, named, force); err != nil { // it may have returned during the question
			return err
		}
		if err := c.startSurvivor(ctx, &op, named, force); err != nil {
			return err
		}
	}
	return c.joinSurvivor(ctx, op)
}

// planRecovery counts the members by their volumes too, because some may have been stopped.
func (c *cluster) planRecovery(ctx context.Context, earlier operation) (operation, error) {
	replicas := c.set.Spec.Replicas
	op := operation{Command: recoverCommand, Members: max(replicas, earlier.Members, minMembers), Stopped: replicas < minMembers, CA: earlier.CA}
	later, err := c.volumes(ctx, c.ids(maxMembers)[minMembers:])
	if len(later) > 0 {
		op.Members = max(op.Members, maxMembers)
	}
	return op, err
}

// requireNoQuorum refuses a cluster that serves. One that does not list the named member may serve,
// because the others may have bootstrapped an empty cluster.
func (c *cluster) requireNoQuorum(ctx context.Context, named string, force bool) error {
	if c.set.Spec.Replicas == 0 {
		return nil // any pod that still looks ready is about to stop
	}
	ids := c.ids(max(maxMembers, c.set.Spec.Replicas))
	v, err := c.survey(ctx, ids)
	switch {
	case errors.Is(err, errNoQuorum):
		return nil
	case err != nil:
		return fmt.Errorf("cannot tell whether the cluster has a quorum: %w\nTry again in a minute. If you are sure that it needs a recovery, first run %s", err, c.scaleCommand(0))
	case force && !v.has(named) && !v.pods[named].ready():
		return nil
	}
	joins, err := c.joins(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(ids[minMembers:], named) && v.checkKnown(named, joins) != nil && !v.pods[named].ready() {
		if _, started := v.pods[named]; !started { // its volume may be left over from a shrink
			return fmt.Errorf("the cluster has a quorum, and %s is neither a member nor started: to replace the cluster's data with that of its volume, first run %s", named, c.scaleCommand(0))
		}
		return nil // requiring force would also skip the comparison of the volumes
	}
	for _, id := range ids[minMembers:] {
		_, started := v.pods[id]
		if err := v.checkKnown(id, joins); started && err != nil {
			return err
		}
	}
	next := "use kubectl trivet replace for a failed member"
	if op, _ := c.unfinished(); op.Command == recoverCommand {
		next = "give up the unfinished one with " + c.forgetCommand()
		if c.detached(op) != "" {
			next = "if kubectl trivet status shows a single cluster, " + next
		}
	}
	return fmt.Errorf("%s is ready, so the cluster has a quorum and needs no recovery: %s\nIf the quorum was lost just now, try again in a minute, when no pod looks ready", v.via, next)
}

func (c *cluster) scaleCommand(replicas int) string {
	return c.manualCommand("scale statefulset/%s --replicas %d", c.name, replicas)
}

// startSurvivor recovers one volume, and starts its member alone, so that empty members cannot bootstrap a cluster.
func (c *cluster) startSurvivor(ctx context.Context, op *operation, named string, force bool) error {
	ids := c.ids(op.Members)
	c.state, c.givingUp = "The members are stopped, and no volume has been deleted.", c.givingUpRecovery(*op)
	c.step("stopping all members")
	if err := c.record(ctx, op, fields{"replicas": 0}); err != nil {
		return err
	}
	if err := c.awaitStopped(ctx, ids); err != nil {
		return err
	}
	if op.Survivor == "" {
		found, err := c.inspect(ctx, ids)
		if err != nil {
			return err
		}
		if op.Survivor, err = chooseSurvivor(found, named, force); err != nil {
			return errors.Join(err, c.abandonRecovery(ctx, *op))
		}
		c.givingUp = c.givingUpRecovery(*op)
		if err := c.record(ctx, op, fields{}); err != nil {
			return err
		}
	}

	c.step("recovering the volume of %s; from now on, do not start the members yourself", op.Survivor)
	if err := c.startRecoveryTask(ctx, op.Survivor, "--yes"); err != nil {
		return err
	}
	if r, err := c.awaitTask(ctx, recoveryTask(op.Survivor), time.Now().Add(c.timeout)); err != nil {
		return err
	} else if !r.succeeded {
		return fmt.Errorf("trivet recover failed: %s", r.output)
	}
	if err := c.delete(ctx, "pod/"+recoveryTask(op.Survivor), "secret/"+c.joinSecret()); err != nil {
		return err
	}
	c.step("starting %s alone", op.Survivor)
	op.Recovered = true
	return c.record(ctx, op, fields{"replicas": 1, "ordinals": fields{"start": slices.Index(ids, op.Survivor)}})
}

func (c *cluster) abandonRecovery(ctx context.Context, op operation) error {
	if c.detached(op) != "" {
		c.state = "This run recovered and deleted nothing, and the members stay stopped."
		return c.record(ctx, &op, fields{})
	}
	if op.Stopped { // empty members could bootstrap a cluster
		c.state = "Nothing was recovered or deleted, and the members stay stopped (" + c.scaleCommand(op.Members) + " starts them)."
		c.givingUp = ""
		return c.record(ctx, op.interrupted(), fields{"ordinals": nil})
	}
	c.step("starting the members again")
	err := c.record(ctx, op.interrupted(), fields{"replicas": op.Members, "ordinals": nil})
	if err == nil {
		c.state, c.givingUp = "Nothing was recovered or deleted, and the members are starting again.", ""
	}
	return err
}

// joinSurvivor waits until the recovered member serves, and then joins the others with empty volumes.
func (c *cluster) joinSurvivor(ctx context.Context, op operation) error {
	ids := c.ids(op.Members)
	c.state = op.Survivor + " is recovered, but the other members have not all joined it."
	c.step("waiting until %s serves", op.Survivor)
	v, err := c.awaitServing(ctx, c.timeout, []string{op.Survivor})
	if err != nil {
		return err
	}
	if absent := slices.DeleteFunc(slices.Clone(ids), v.has); len(absent) > 0 {
		joins, err := c.joins(ctx)
		if err != nil {
			return err
		}
		volumes, err := c.volumes(ctx, absent)
		if err != nil {
			return err
		}
		old := joins.old(volumes)
		if err := c.confirm(ctx, "%s serves. Check its data now, for example with kubectl trivet exec -- list PREFIX.\nThe others will join with empty volumes. %s", op.Survivor, deletions(old)); err != nil {
			return err
		}
		for _, id := range absent {
			if err := c.admit(ctx, v, id, old[id]); err != nil {
				return err
			}
		}
	}
	if err := c.resize(ctx, op.Members); err != nil {
		return err
	}
	if err := c.forgetJoins(ctx, ids...); err != nil {
		return err
	}
	if err := c.patch(ctx, fields{"metadata": fields{"annotations": fields{survivorAnnotation: nil}}}); err != nil {
		return err
	}
	if err := c.record(ctx, op.interrupted(), fields{}); err != nil {
		return err
	}
	c.say("The cluster was recovered from %s, and has %d ready members.", op.Survivor, op.Members)
	if op.CA != "" {
		c.say("A CA rotation is still unfinished: run kubectl trivet %s", rotateCommand)
	}
	return nil
}

func recoveryTask(id string) string { return id + "-recover" }

// startRecoveryTask runs trivet recover on the volume of a stopped member, with the member's image and resources.
func (c *cluster) startRecoveryTask(ctx context.Context, id, confirmation string) error {
	spec := c.set.Spec.Template.Spec
	task := spec.Containers[0]
	task.Args = []string{"recover", "--data=" + c.set.env("TRIVET_DATA"), "--peers=/recover/peers", confirmation}
	task.Env, task.EnvFrom = []variable{{Name: "TRIVET_JSON", Value: "true"}}, nil
	task.VolumeMounts = []fields{{"name": "data", "mountPath": "/var/lib/trivet"}, {"name": "peers", "mountPath": "/recover"}}
	spec.InitContainers, spec.Containers = nil, []container{task}
	spec.Volumes = []fields{
		{"name": "data", "persistentVolumeClaim": fields{"claimName": claimOf(id)}},
		{"name": "peers", "downwardAPI": fields{"items": []fields{{"path": "peers", "fieldRef": fields{"fieldPath": "metadata.annotations['peers']"}}}}},
	}
	peer := strings.NewReplacer("$(TRIVET_ID)", id, "$(NAMESPACE)", c.namespace).Replace(c.set.env("TRIVET_ADVERTISE_PEER"))
	return c.startTask(ctx, metadata{Name: recoveryTask(id), Annotations: map[string]string{"peers": id + "=" + peer}}, spec)
}
