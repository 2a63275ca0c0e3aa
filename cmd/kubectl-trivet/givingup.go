package main

import (
	"cmp"
	"fmt"
	"strings"
)

// Advice on giving up starts with one of these.
const (
	safeToGiveUp   = "Giving up is safe"
	unsafeToGiveUp = "Giving up is NOT safe"
)

// survivorAnnotation names a member whose volume a recovery may have moved to a new cluster. It stays if the operator
// removes operationAnnotation in order to choose another survivor.
const survivorAnnotation = "trivet/survivor"

// givingUpUnfinished returns the advice for the operation that was unfinished at the command's start, or "".
func (c *cluster) givingUpUnfinished() string {
	switch op, _ := c.unfinished(); {
	case op.Command == recoverCommand, c.detached(op) != "" && c.set.Spec.Replicas < minMembers:
		return c.givingUpRecovery(op)
	case op.Command == rotateCommand:
		return c.givingUpSwitch()
	}
	return ""
}

// detached returns a member whose volume may have left the old cluster, in this recovery or an earlier one, or "".
func (c *cluster) detached(op operation) string {
	return cmp.Or(op.Survivor, c.set.Metadata.Annotations[survivorAnnotation])
}

func (c *cluster) givingUpRecovery(op operation) string {
	if id := c.detached(op); id != "" {
		return fmt.Sprintf(`%s: the volume of %s may belong to a new cluster, so if you start the members yourself, two clusters may serve.
Only if that volume has failed or has the wrong data, run this command, and then kubectl trivet recover MEMBER --force:
  %s`, unsafeToGiveUp, id, c.forgetCommand())
	}
	// A pod that has inspected a volume would block that volume's deletion later.
	var tasks []string
	for _, id := range c.ids(op.Members) {
		tasks = append(tasks, recoveryTask(id))
	}
	commands := []string{c.manualCommand("delete pod --ignore-not-found %s", strings.Join(tasks, " ")), c.forgetCommand()}
	if !op.Stopped {
		commands = append(commands, c.scaleCommand(op.Members))
	}
	return fmt.Sprintf("%s until you run the recovery again, because no volume has changed. To give up, run:\n  %s",
		safeToGiveUp, strings.Join(commands, " &&\n  "))
}

func (c *cluster) givingUpSwitch() string {
	return fmt.Sprintf("%s: the members and the clients may disagree on the CA. If a member is lost, run %s, replace the member, and then run kubectl trivet %s.",
		unsafeToGiveUp, c.forgetCommand(), rotateCommand)
}

func givingUpReplacement(id string) string {
	return fmt.Sprintf("%s: the cluster tolerates one failure fewer until %s has joined.", unsafeToGiveUp, id)
}
