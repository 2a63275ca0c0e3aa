package main

import (
	"context"
	"encoding/json"
	"fmt"
)

// operationAnnotation marks the StatefulSet during an operation that excludes others. The chart reads it too.
const operationAnnotation = "trivet/operation"

// operation is the progress of a recovery or a CA rotation.
type operation struct {
	Command string `json:"command"` // the arguments that finish it

	Members   int    `json:"members,omitempty"`   // how many there were before the recovery stopped them
	Stopped   bool   `json:"stopped,omitempty"`   // the operator had stopped members, so a refusal starts none
	Survivor  string `json:"survivor,omitempty"`  // set before its volume is changed
	Recovered bool   `json:"recovered,omitempty"` // set before the survivor starts

	CA string `json:"ca,omitempty"` // the fingerprint of the new CA; a recovery keeps that of a rotation
}

// interrupted returns the rotation that a recovery has interrupted, or nil.
func (op operation) interrupted() *operation {
	if op.CA == "" {
		return nil
	}
	return &operation{Command: rotateCommand, CA: op.CA}
}

// forgetCommand returns the command with which an operator gives up an operation.
func (c *cluster) forgetCommand() string {
	return c.manualCommand("annotate statefulset/%s %s-", c.name, operationAnnotation)
}

// unfinished returns the operation that was in progress at the command's start, or the zero value.
func (c *cluster) unfinished() (op operation, err error) {
	if text := c.set.Metadata.Annotations[operationAnnotation]; text != "" {
		if err := json.Unmarshal([]byte(text), &op); err != nil {
			return op, fmt.Errorf("the annotation %s of the StatefulSet is corrupt: %w", operationAnnotation, err)
		}
	}
	return op, nil
}

// requireIdle returns an error during a recovery or a CA rotation.
func (c *cluster) requireIdle() error {
	op, err := c.unfinished()
	switch {
	case op.Command != "":
		return fmt.Errorf("an operation is unfinished: run kubectl trivet %s", op.Command)
	case c.set.Spec.Ordinals.Start != 0:
		return fmt.Errorf("the StatefulSet's ordinals start at %d, as during a manual recovery: finish that first", c.set.Spec.Ordinals.Start)
	}
	return err
}

// record saves the progress, or clears it if op is nil, and changes the StatefulSet's spec in the same request.
func (c *cluster) record(ctx context.Context, op *operation, spec fields) error {
	annotations := fields{operationAnnotation: nil}
	if op != nil {
		text, _ := json.Marshal(op) // its fields always encode
		annotations[operationAnnotation] = string(text)
		if op.Command == recoverCommand {
			annotations[survivorAnnotation] = nil
			if id := c.detached(*op); id != "" {
				annotations[survivorAnnotation] = id
			}
		}
	}
	return c.patch(ctx, fields{"metadata": fields{"annotations": annotations}, "spec": spec})
}
