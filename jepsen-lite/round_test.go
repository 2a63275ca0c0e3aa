package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/check"
	"trivet/jepsen-lite/history"
)

func TestOnlyIntendedRefusalsLeaveARunConclusive(t *testing.T) {
	for _, c := range []struct {
		workload, refusal string
		vacuous           bool
	}{
		{"token", "401 unauthenticated", false},
		{"token", "503 no_leader", true},
		{"register", "401 unauthenticated", true},
	} {
		calls := []history.Call{{F: "write", Type: history.OK}}
		for range 30 {
			calls = append(calls, history.Call{F: "write", Type: history.Fail, Error: c.refusal})
		}
		r := round{calls: map[string][]history.Call{c.workload: calls}}
		require.Equal(t, c.vacuous, check.Vacuous(r.done()).Verdict == check.Inconclusive, c)
	}
}
