package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/load"
	"trivet/bench/internal/rows"
)

func TestARowThatEndsEarlyCountsTheTurnsThatAllHaveHad(t *testing.T) {
	turn := func(value float64) rows.Result {
		return rows.Result{Value: value, Load: &load.Summary{Ops: 1, Seconds: 1}}
	}
	o, err := parse("-turns 5 redis:go etcd:go")
	require.NoError(t, err)
	var text strings.Builder
	require.Error(t, report(&text, "put-1", o, [][]rows.Result{{turn(10)}, nil}, [][]time.Duration{{1}, nil}))
	require.Empty(t, text.String())

	require.NoError(t, report(&text, "put-1", o, [][]rows.Result{{turn(10)}, {turn(20), turn(90)}}, [][]time.Duration{{1}, {1, 1}}))
	require.Equal(t, table("put-1, 1 of 5 turns", o.labels(), [][]rows.Result{{turn(10)}, {turn(20)}}), text.String())
}

func TestTurnsWithoutAnAnswerAreNamed(t *testing.T) {
	o := options{turns: 2, contestants: []string{"a", "b"}}
	some, none := rows.Result{Load: &load.Summary{Ops: 1}}, rows.Result{Load: &load.Summary{}}
	var text strings.Builder
	require.NoError(t, report(&text, "put-1", o, [][]rows.Result{{some, some}, {none, some}}, [][]time.Duration{{1, 1}, {1, 1}}))
	require.Contains(t, text.String(), "\nb: no answer in 1 of 2 turns")
	require.NotContains(t, text.String(), "a: no answer")
}
