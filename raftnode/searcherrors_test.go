package raftnode

import (
	"log/slog"
	"slices"
	"strings"
)

// A member may log an error only if a fault that was injected into it explains that error.

// These are parts of the errors that faults cause.
const (
	loggedStuck        = "this member is stuck while a quorum is not"
	loggedDiskStall    = "a log write is stalled"
	loggedDiskTimeout  = "takes longer than"
	loggedEndlessPause = "the pause will not end by itself"
	loggedSplitBrain   = "split brain"
)

// allowErrors lets a member log errors that contain one of the texts, until the next requireRepaired.
func (r *search) allowErrors(id string, texts ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.allowedErrors[id] = append(r.allowedErrors[id], texts...)
}

// checkError fails the test unless a member was allowed to log the record.
func (r *search) checkError(id string, record slog.Record) {
	line := record.Message
	for attr := range record.Attrs {
		line += " " + attr.String()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.ContainsFunc(r.allowedErrors[id], func(text string) bool { return strings.Contains(line, text) }) {
		r.violation("%s logged an error that no fault explains: %s", id, line)
	}
}
